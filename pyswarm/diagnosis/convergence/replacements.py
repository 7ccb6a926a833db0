"""Decides whether the replicas that leave a node serve in their new places. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from pyswarm.diagnosis.convergence.progress import monitor, progress_deadline
from pyswarm.grouping import group_by
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.configured_waits import waits_end
from pyswarm.rules.pending_reasons import pending_reason
from pyswarm.rules.restarts import STABLE
from pyswarm.rules.stopping import describe_finishing
from pyswarm.rules.tasks import (
    SELF_ENDED,
    age_order,
    awaits_data,
    fits_nowhere,
    in_preflight,
    is_global,
    is_job,
    live,
    ran_for,
    running,
    running_since,
    slot_key,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.workloads import FOLLOWS_AVAILABILITY


class ReplacementState(Enum):
    SERVING = auto()
    STARTING = auto()
    BLOCKED = auto()
    """It has nowhere to go, or depends on a service that does not start. Waiting would not help."""
    WAS_BROKEN = auto()
    """It did not work on the old node either."""
    FAILED = auto()
    """It does not serve by its service's progress deadline, or is not restarted."""


@dataclass(frozen=True, slots=True)
class Replacement:
    replica: str
    """A name such as `web.2`."""
    state: ReplacementState
    cause: str = ""
    """Why it does not serve, if that is known."""
    awaits_dependency: bool = False


class ReplacementWatch:
    """Follows the replicas that leave one node, for a leader that does not (`Feature.DRAIN_OUTCOMES`). It finds them in
    the task history."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._old_tasks: dict[str, Task] = {}
        """Each slot's last task on the node. Kept here, because a crash loop pushes it out of the history."""
        self._deadline_starts: dict[str, float] = {}
        """When each slot's first replacement was created."""
        self._excused_at = 0.0

    def assess(self, services: Iterable[Service], tasks: Iterable[Task], now: float) -> list[Replacement]:
        """Return the state of each replica that has a replacement. `tasks` are those of all nodes."""
        movable = {service.id: service for service in services if moves_with_drain(service)}
        kept = (
            task for task in tasks if task.service_id in movable and task.desired_state < TaskState.REMOVE
        )
        replacements: list[Replacement] = []
        for key, slot in group_by(sorted(kept, key=age_order), slot_key).items():
            if on_node := [task for task in slot if task.node_id == self._node_id]:
                self._old_tasks[key] = on_node[-1]
            if (old := self._old_tasks.get(key)) and (successors := _list_successors(old, slot)):
                replacements.append(self._assess_slot(movable[old.service_id], old, successors, now))
        return _block_dependents(sorted(replacements, key=lambda replacement: replacement.replica))

    def _assess_slot(
        self, service: Service, old: Task, successors: Sequence[Task], now: float
    ) -> Replacement:
        replica, newest = f"{service.spec.name}.{old.slot}", successors[-1]
        if any(has_taken_over(task, service, now) for task in successors):
            return Replacement(replica, ReplacementState.SERVING)
        # A copy has no time limit, and a configured wait has its own. The other replicas may depend on this one.
        if awaits_data(newest) or waits_end((old, *successors)) > now:
            self._excused_at = now
        created_at = self._deadline_starts.setdefault(slot_key(old), successors[0].meta.created_at)
        overdue = 0 < progress_deadline(service) < now - max(created_at, self._excused_at)
        if not worked(old, service):
            state = ReplacementState.WAS_BROKEN
        elif fits_nowhere(newest) and not in_preflight(newest):
            state = ReplacementState.BLOCKED
        elif not live(newest) or (overdue and not serves(newest)):
            state = ReplacementState.FAILED
        else:
            state = ReplacementState.STARTING
        return Replacement(replica, state, _find_cause(old, successors, now), bool(newest.waiting_for))


def moves_with_drain(service: Service) -> bool:
    """Return whether a drain replaces the service's tasks on other nodes."""
    is_ending = service.pending_delete or service.spec.stopped
    return FOLLOWS_AVAILABILITY.holds(service.spec) and not (
        is_ending or is_global(service) or is_job(service)
    )


def _list_successors(old: Task, slot: Sequence[Task]) -> list[Task]:
    return [task for task in slot if age_order(task) > age_order(old) and not task.held]


def serves(task: Task) -> bool:
    return live(task) and running(task) and task.status.health != "unhealthy"


def has_taken_over(task: Task, service: Service, now: float) -> bool:
    """Return whether a replacement has proved that the replica works in its new place."""
    if serves(task):
        return now - running_since(task) >= monitor(service)
    # What happens to a replica after it has worked in its new place has nothing to do with the old node.
    has_ended = task.status.state > TaskState.RUNNING
    return task.status.state == TaskState.COMPLETE or (has_ended and (ran_for(task) or 0.0) >= STABLE)


def worked(old: Task, service: Service) -> bool:
    """Return whether the task served until the drain stopped it."""
    if not running_since(old) or old.status.health == "unhealthy":
        return False
    between_crashes = old.backoff > 0 and not running(old) and (ran_for(old) or 0.0) < monitor(service)
    return old.status.state not in SELF_ENDED and not between_crashes


def _find_cause(old: Task, successors: Sequence[Task], now: float) -> str:
    if serves(successors[-1]):
        return ""
    if successors[-1].desired_state == TaskState.READY and (finishing := describe_finishing(old, now)):
        return reason(Code.PREVIOUS_TASK_FINISHING, finishing).text
    errors = [task.status.err for task in successors if task.status.err]
    return errors[-1] if errors else str(pending_reason(successors[-1], now) or "")


def _block_dependents(replacements: list[Replacement]) -> list[Replacement]:
    """Give up on the replicas that wait for a dependency, once another has been given up and nothing else starts."""
    starting = [item for item in replacements if item.state is ReplacementState.STARTING]
    given_up = {item.state for item in replacements} - {ReplacementState.STARTING, ReplacementState.SERVING}
    if not given_up or not all(item.awaits_dependency for item in starting):
        return replacements
    return [
        replace(item, state=ReplacementState.BLOCKED) if item in starting else item for item in replacements
    ]
