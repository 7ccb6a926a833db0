"""What a task is to its service: wanted or not, alive or ended, since when, and which slot it is a shot at."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.objects import Node, NodeState, Service, Task, TaskState, alive
from pyswarm.status.codes import Code
from pyswarm.status.reasons import update_state

JOB_KINDS = ("replicated-job", "global-job")
GLOBAL_KINDS = ("global", "global-job")
ACTIVE_UPDATE = ("updating", "rollback_started")
PAUSED_UPDATE = ("paused", "rollback_paused")
SELF_ENDED = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)
"""States that a task reaches by itself, and not because it was told to stop or its node was lost."""
WENT_WRONG = (TaskState.FAILED, TaskState.REJECTED, TaskState.ORPHANED)
"""Ends that people are told of as failures."""


def is_job(service: Service) -> bool:
    return service.spec.mode.kind in JOB_KINDS


def is_global(service: Service) -> bool:
    return service.spec.mode.kind in GLOBAL_KINDS


def updating(service: Service) -> bool:
    """Whether an update or a rollback of the service is going on (and is not paused)."""
    return service.update_status is not None and service.update_status.state in ACTIVE_UPDATE


def held_up(service: Service) -> bool:
    """Return whether the service's update was paused for lack of progress, so that it may resume by itself."""
    status = service.update_status
    found = update_state(status) if status is not None and status.state in PAUSED_UPDATE else None
    return found is not None and any(cause.code == Code.NO_PROGRESS for cause in found.causes)


def slot_key(task: Task) -> str:
    """What a task is one shot of: its service's slot, or its node's copy of a global service."""
    return f"{task.service_id}/{task.slot}" if task.slot else f"{task.service_id}/@{task.node_id}"


def by_slot(tasks: Iterable[Task]) -> list[list[Task]]:
    """The tasks of each slot, in the order in which they come."""
    slots: dict[str, list[Task]] = {}
    for task in tasks:
        slots.setdefault(slot_key(task), []).append(task)
    return list(slots.values())


def iteration_of(service: Service) -> int:
    """The number of a job's latest run."""
    return service.job_status.iteration if service.job_status is not None else 0


def of_service(service: Service, tasks: Iterable[Task]) -> list[Task]:
    """Those that count for the service now: of a job, the ones of its latest run."""
    mine = [task for task in tasks if task.service_id == service.id]
    iteration = iteration_of(service)
    return [task for task in mine if (task.job_iteration or 0) == iteration] if is_job(service) else mine


def wanted(task: Task) -> bool:
    """Whether nothing has been said against the task."""
    return task.desired_state <= TaskState.COMPLETE


def live(task: Task) -> bool:
    """Wanted, and not ended."""
    return wanted(task) and alive(task.status.state)


def running(task: Task) -> bool:
    return task.status.state == TaskState.RUNNING


def holds_resources(task: Task) -> bool:
    """Whether the task is, or may still be, on its node."""
    return bool(task.node_id) and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


def fits_nowhere(task: Task) -> bool:
    """Whether the task was found no node, or no address: `status.err` says why. It is tried again."""
    return live(task) and task.status.state <= TaskState.PENDING and bool(task.status.err)


def lost(node: Node | None) -> bool:
    """Whether nobody can say any more what the node does: what it would have to confirm is not waited for."""
    return node is None or node.status.state == NodeState.DOWN


def age_order(task: Task) -> tuple[float, bool, str]:
    """Sorts the tasks of a slot from the oldest to the newest; of those made at one moment the wanted last."""
    return task.meta.created_at, wanted(task), task.id


def last_made(tasks: Iterable[Task]) -> Task | None:
    """Of the tasks of a slot, or the runs of a container made by hand: the one that docker's clients are shown."""
    return max(tasks, key=lambda task: (task.meta.created_at, task.id), default=None)


def _by_our_clock(task: Task, reported: float) -> float:
    """A time that an agent reported, when its clock is wrong: not before the task was made, nor after the
    managers wrote down what they had heard of it."""
    latest = task.meta.updated_at or reported
    return max(task.meta.created_at, min(reported, latest))


def ended_at(task: Task) -> float:
    """When the task ended, by the managers' clock."""
    return _by_our_clock(task, task.status.finished_at or task.status.timestamp)


def _got_running(task: Task) -> float:
    if task.status.running_since:
        return task.status.running_since
    return task.status.timestamp if running(task) else 0.0


def running_since(task: Task) -> float:
    """When the task got RUNNING, by the managers' clock; 0 if it never did."""
    since = _got_running(task)
    return _by_our_clock(task, since) if since else 0.0


def ran_for(task: Task) -> float | None:
    """Seconds from RUNNING to the end, by its node's clock; None if it never got RUNNING."""
    since = _got_running(task)
    return (task.status.finished_at or task.status.timestamp) - since if since else None
