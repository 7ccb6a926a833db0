"""The steps that replace one replica's task by plan. Rolling updates (`update`) and drains (`drain`) both take them.

`begin` or `begin_move` creates the new task, which is placed and prepared while the old one serves. With start-first
it then starts, and `slots.settle` stops the old task once the new one runs. With stop-first it waits until
`stop_for`."""

from collections.abc import Sequence
from dataclasses import replace

from manager.services.rollouts.capacity import CapacityCheck
from manager.tasks.slots import ServiceContext, Slot, blocked_by, create, create_successor, release
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.tasks.states import running
from pyswarm.specs import UpdateConfig

PROGRESS_DEADLINE = 600.0
MAX_REPLACED = 125
"""The most tasks of a service that one pass of the control loop replaces. The rest follow in the next."""


def count_turns(config: UpdateConfig, replicas: int, in_flight: int) -> int:
    """Return how many more of these replicas may be replaced now. A `parallelism` of 0 allows all."""
    return replicas if config.parallelism == 0 else max(0, config.parallelism - in_flight)


def patience(service: Service) -> float:
    """Return the seconds without progress after which a drain stops waiting. Unlike an update, it always does."""
    return update_settings(service).progress_deadline or PROGRESS_DEADLINE


def begin(context: ServiceContext, slot: Slot, start_first: bool) -> None:
    """Add a task of the current spec to the slot (replica), and stop the slot's old tasks.

    A running old task is not stopped yet in two cases: the order is start-first, or the new task can be prepared
    before the old one stops.
    """
    if not slot.live:
        new = create_successor(context, slot)
        context.put(slot, replace(new, rollout="filling", not_before=0.0))
    else:
        new = create(context, slot, "replacing" if slot.runs else "filling")
        if new.previous_addresses and slot.runs and not CapacityCheck(context).fits_in_place(slot):
            # Only the old task's node runs a preflight check. On another, the new task is prepared with new addresses.
            new = context.put(slot, replace(new, previous_addresses=()))
        keep_running = start_first or _prepares_early(slot, new)
        for task in slot.live:
            if task.id != new.id and not (keep_running and running(task)):
                context.set_desired_state(slot, task, TaskState.SHUTDOWN)
    release(context, slot)


def begin_move(context: ServiceContext, slot: Slot) -> None:
    """Add a task that takes over on another node. The spec stays the same, so its restart counters carry over."""
    new = create_successor(context, slot)
    context.put(slot, replace(new, rollout="moving", not_before=0.0))


def _prepares_early(slot: Slot, new: Task) -> bool:
    """Return whether a new task can be prepared or checked while the old one runs. That is impossible if both use
    the same writable layer, as happens when a container is restarted."""
    return all(old.layer_owner != new.layer_owner for old in slot.live if old.id != new.id)


def is_ready(context: ServiceContext, slot: Slot, task: Task) -> bool:
    """Return whether the new task is ready to start, and only waits for the slot's old task to stop."""
    prepared = task.desired_state == task.status.state == TaskState.READY
    due = task.not_before <= context.now and not context.waiting_for
    return prepared and due and bool(blocked_by(context, slot, task))


def stop_for(context: ServiceContext, slot: Slot, successor: Task, old: Sequence[Task]) -> None:
    """Stop the `old` tasks, so that their successor starts once they have exited."""
    for task in old:
        context.set_desired_state(slot, task, TaskState.SHUTDOWN)
    # The old task's stop timeout starts now, however long the successor has been waiting.
    context.put(slot, replace(successor, not_before=max(successor.not_before, context.now)))
    release(context, slot)
