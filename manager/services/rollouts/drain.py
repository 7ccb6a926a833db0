"""Moves a service's replicas off the nodes that they must leave, as a rolling update to the same spec.

`ConstraintEnforcer` marks such a replica with `Task.leaving_since`. `advance` then replaces it with the steps of
`replacement`, by the `order`, `parallelism` and `delay` of the service's `update_config`. It differs from an update in
three ways:

- There is no other spec to return to, so it writes no `update_status`, and a failure neither pauses nor rolls back.
- A replica that is down for any reason uses up a turn, as in a disruption budget.
- The node must end up empty. A replica that fits on no other node is stopped in its turn, and all the rest are stopped
  when none has moved for the `progress_deadline`.

Replicas with volumes follow their data instead: see `volumes.moves`."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from manager.core.state import Plan, View
from manager.mounts.volume_affinity import Homes, local_volumes
from manager.services.rollouts import replacement, shutdowns
from manager.services.rollouts.capacity import CapacityCheck
from manager.tasks.slots import ROLLED_OUT, ServiceContext, Slot, settle
from pyswarm.identity.workloads import FOLLOWS_AVAILABILITY
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.tasks import restarts
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.states import (
    SELF_ENDED,
    ended_at,
    fits_nowhere,
    live,
    running,
    running_since,
    updating,
)

RETRY_DELAY = 10.0
"""Seconds between a replacement's failure and the next attempt, while the old task serves."""
CHECK_PERIOD = 5.0
"""Seconds between checks for room, which no event announces."""


def must_leave(view: View, node: Node, task: Task) -> bool:
    """Return whether the task is a serving replica that `advance` has to take off its node."""
    if shutdowns.awaits_dependents(view, task):
        return False
    return (node.empties or node.leaves_for_reboot) and is_stateless_replica(view, task)


def is_stateless_replica(view: View, task: Task) -> bool:
    """Return whether the task is a serving replica that a task on another node could replace."""
    service = view.get(Service, task.service_id)
    if service is None or service.pending_delete:
        return False
    is_replica = service.spec.mode.kind == "replicated" and FOLLOWS_AVAILABILITY.holds(task)
    is_serving = live(task) and running(task)
    return is_replica and is_serving and _is_replaced(service, task) and not _has_volumes(view, task)


def _has_volumes(view: View, task: Task) -> bool:
    return bool(local_volumes(view, task) or Homes(view).of(task))


def _is_replaced(service: Service, task: Task) -> bool:
    """As in Swarm, a task with the restart condition `none` only stops, unless its updates start first."""
    stopped = replace(task, status=replace(task.status, state=TaskState.SHUTDOWN))
    return update_settings(service).order == "start-first" or restarts.should_restart(stopped, service)


def mark_leaving(plan: Plan, view: View, node: Node, tasks: Sequence[Task], now: float) -> list[Task]:
    """Mark the node's tasks that `must_leave`, take back the marks that no longer hold, and return the other tasks."""
    others: list[Task] = []
    for task in tasks:
        if must_leave(view, node, task):
            if not task.leaving_since:
                plan.put(replace(task, leaving_since=now))
        elif task.leaving_since and live(task):
            others.append(_call_off(plan, view, task))
        else:
            others.append(task)
    return others


def _call_off(plan: Plan, view: View, task: Task) -> Task:
    for successor in view.tasks_of_slot(task):
        if successor.rollout == "moving" and live(successor) and not running(successor):
            plan.put(replace(successor, desired_state=TaskState.REMOVE))
    staying = replace(task, leaving_since=0.0)
    plan.put(staying)
    return staying


def advance(context: ServiceContext, slots: Sequence[Slot]) -> None:
    """Take the next steps for the service's leaving replicas. Call this after `update.advance`."""
    leaving = [slot for slot in slots if _leaving_tasks(slot)]
    if not leaving:
        return
    context.wake_at(context.service_key, context.now + CHECK_PERIOD)
    capacity, progressed_at = (
        CapacityCheck(context),
        last_progress([task for slot in slots for task in slot.tasks]),
    )
    stops = count_allowed_stops(context, slots)
    waiting: list[Slot] = []
    for slot in leaving:
        successor = _successor(slot)
        if _is_overdue(context, slot, progressed_at):
            _give_up(context, slot)
        elif _has_no_room(capacity, slot, successor):
            if stops > 0:  # it takes no turn, since no replacement will start that others could wait for
                _give_up(context, slot)
        elif successor is None:
            waiting.append(slot)
        elif running(successor) and context.canary is not None:  # otherwise `settle` stops the old task
            _stop(context, slot)
        elif stops > 0 and _is_ours(context, successor) and replacement.is_ready(context, slot, successor):
            replacement.stop_for(context, slot, successor, _leaving_tasks(slot))
            stops -= 1
    _begin_next(context, slots, waiting)


def count_allowed_stops(context: ServiceContext, slots: Sequence[Slot]) -> int:
    """Return how many of the service's running replicas may be stopped now."""
    unavailable = sum(_is_down(slot) or _is_in_delay(context, slot) for slot in slots)
    return replacement.count_turns(update_settings(context.service), len(slots), unavailable)


def _begin_next(context: ServiceContext, slots: Sequence[Slot], waiting: Sequence[Slot]) -> None:
    """Create the replacements whose turn has come."""
    in_flight = sum(_is_in_flight(context, slot) for slot in slots)
    turns = replacement.count_turns(update_settings(context.service), len(slots), in_flight)
    if _is_updating(context) or context.waiting_for:
        turns = 0
    due = [slot for slot in waiting if not _has_just_failed(context, slot)]
    for position, slot in enumerate(due[: replacement.MAX_REPLACED]):
        if position < turns or _is_shutting_down(context, slot):
            replacement.begin_move(context, slot)


def _leaving_tasks(slot: Slot) -> list[Task]:
    return [task for task in slot.live if task.leaving_since]


def _successor(slot: Slot) -> Task | None:
    return next((task for task in reversed(slot.live) if not task.leaving_since), None)


def _has_no_room(capacity: CapacityCheck, slot: Slot, successor: Task | None) -> bool:
    if successor is None:
        return capacity.reason_while_running(slot) is not None
    if not fits_nowhere(successor):
        return False
    lacks_address = successor.status.state == TaskState.NEW
    # The check ignores tasks that are stopping, so the successor waits for their resources.
    return lacks_address or capacity.reason_while_running(slot) is not None


def _is_updating(context: ServiceContext) -> bool:
    """An update replaces the replicas itself, and has the turns. A canary phase replaces none, and may last."""
    return updating(context.service) and context.canary is None


def _is_ours(context: ServiceContext, successor: Task) -> bool:
    return successor.rollout == "moving" or not _is_updating(context)


def _is_in_flight(context: ServiceContext, slot: Slot) -> bool:
    if _leaving_tasks(slot):
        return _successor(slot) is not None or _has_just_failed(context, slot)
    # Starting first takes no replica away, so one that is down need not hold that up.
    return _is_in_delay(context, slot) or (_is_down(slot) and not context.moves_start_first)


def _is_down(slot: Slot) -> bool:
    """Return whether the replica does not run, but is expected to."""
    return not slot.runs and any(not fits_nowhere(task) for task in slot.live)


def _is_in_delay(context: ServiceContext, slot: Slot) -> bool:
    moved_at = max((running_since(task) for task in slot.live if task.rollout == "moving"), default=0.0)
    return bool(moved_at) and _is_before(context, moved_at + update_settings(context.service).delay)


def _has_just_failed(context: ServiceContext, slot: Slot) -> bool:
    last = slot.tasks[-1]
    return last.status.state in SELF_ENDED and _is_before(context, ended_at(last) + RETRY_DELAY)


def _is_shutting_down(context: ServiceContext, slot: Slot) -> bool:
    """A machine that shuts down stops its containers without waiting for their turns."""
    return any(shutdowns.is_on_stopping_machine(context.view, task) for task in _leaving_tasks(slot))


def last_progress(tasks: Collection[Task]) -> float:
    """Return when a planned replacement last began to run, or a configured wait ends. Restarts do not count, or a crash
    loop would be progress."""
    planned = (task for task in tasks if task.rollout in ("moving", *ROLLED_OUT))
    return max([waits_end(tasks), *map(running_since, planned)])


def _is_overdue(context: ServiceContext, slot: Slot, progressed_at: float) -> bool:
    marked_at = min(task.leaving_since for task in _leaving_tasks(slot))
    return not _is_before(context, deadline(context.service, marked_at, progressed_at))


def deadline(service: Service, began_at: float, progressed_at: float) -> float:
    """Return when the moves of a service's replicas have stood still for too long."""
    return max(began_at, progressed_at + update_settings(service).delay) + replacement.patience(service)


def _is_before(context: ServiceContext, moment: float) -> bool:
    """Return whether the moment is still to come, and if so, have the service reconciled then."""
    if context.now < moment:
        context.wake_at(context.service_key, moment)
    return context.now < moment


def _give_up(context: ServiceContext, slot: Slot) -> None:
    """Stop the replica without a replacement, if its node has to become empty."""
    nodes = (context.view.node(task.node_id) for task in _leaving_tasks(slot))
    if any(node is None or node.empties for node in nodes):
        _stop(context, slot)


def _stop(context: ServiceContext, slot: Slot) -> None:
    if (successor := _successor(slot)) and successor.desired_state == TaskState.READY:
        replacement.stop_for(context, slot, successor, _leaving_tasks(slot))
    for task in _leaving_tasks(slot):
        context.set_desired_state(slot, task, TaskState.SHUTDOWN)
    settle(context, slot)
