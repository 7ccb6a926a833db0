"""Moves tasks to other nodes with zero downtime during a node drain.

This applies to services with the update order `start-first`, which allows two tasks of one replica to run at the same
time. The replacement task is started on another node first (marked with `rollout="moving"`), and the old task is
stopped once the replacement runs (see `slots.settle`). The old task is stopped anyway if the replacement fits on no
node, fails, or is not running in time. The tasks of other services are stopped immediately, as in
Swarm."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from manager.orchestrator.slots import ServiceContext, Slot, create, group, release, update_settings
from manager.scheduler.volume_affinity import exclusive_volume
from manager.state import Key, Plan, View
from pyswarm.diagnosis.convergence.progress import DEADLINE
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.rules.tasks import SELF_ENDED, age_order, live, running, slot_key

START_TIMEOUT = 60.0
"""Seconds within which the task that replaces a drained node's task must reach RUNNING."""
CHECK_PERIOD = 1.0
"""Seconds between checks on replacement tasks that are starting."""


def start_replacements(
    plan: Plan, view: View, key: Key, node: Node, tasks: Iterable[Task], now: float
) -> set[str]:
    """Start replacements for those tasks of a drained node that can move without downtime (start-first). Returns the
    ids of the old tasks, which keep running for now."""
    kept_running: set[str] = set()
    for task in sorted(tasks, key=age_order):
        service = view.get(Service, task.service_id)
        if service is None or not running(task) or not live(task) or not _allows_overlap(view, service):
            continue
        slot = group(view.tasks_in_slot(slot_key(task)))[slot_key(task)]
        if _may_stay(slot, task, node, now - _start_timeout(service)):
            kept_running.add(task.id)
            if not _successors(slot, task, node):
                _create_successor(plan, view, service, _as_drained(slot, node), now)
    if kept_running:
        plan.wake_at(key, now + CHECK_PERIOD)
    return kept_running


def _allows_overlap(view: View, service: Service) -> bool:
    """Return whether the service allows a task and its replacement to run at the same time (update order
    `start-first`)."""
    return (
        service.spec.mode.kind == "replicated"
        and update_settings(service).order == "start-first"
        and not exclusive_volume(view, service)
        and not service.pending_delete
    )


def _successors(slot: Slot, task: Task, node: Node) -> list[Task]:
    return [t for t in slot.live if t.id != task.id and t.node_id != node.id]


def _start_timeout(service: Service) -> float:
    """A service with a domain gets as long as in an update, so that a slow start loses no request."""
    if not service.routes:
        return START_TIMEOUT
    return max(START_TIMEOUT, update_settings(service).progress_deadline or DEADLINE)


def _may_stay(slot: Slot, task: Task, node: Node, cutoff: float) -> bool:
    """Replacement tasks that were created by the time `cutoff` have used up their timeout."""
    successors = _successors(slot, task, node)
    if successors:
        return any(_still_starting(successor, cutoff) for successor in successors)
    failed = (t for t in slot.tasks if t.rollout == "moving" and t.status.state in SELF_ENDED)
    return all(t.meta.created_at <= cutoff for t in failed)


def _still_starting(successor: Task, cutoff: float) -> bool:
    """Return whether a replacement task is not running yet but may still start in time. Returns False if the scheduler
    has found no node for it."""
    lost = not successor.node_id and successor.status.err
    return not running(successor) and not lost and successor.meta.created_at > cutoff


def _as_drained(slot: Slot, node: Node) -> Slot:
    """Return a copy of the slot (one replica's tasks) as it will be once the drain of `node` has taken effect.

    The drain is about to stop the tasks that are still starting on `node`, so the copy gives them the desired state
    SHUTDOWN. The caller plans the replacement task from this copy, which makes the replacement wait until they have
    stopped.
    """
    tasks = [
        replace(t, desired_state=TaskState.SHUTDOWN)
        if live(t) and t.node_id == node.id and not running(t)
        else t
        for t in slot.tasks
    ]
    return replace(slot, tasks=tasks)


def _create_successor(plan: Plan, view: View, service: Service, slot: Slot, now: float) -> None:
    context = ServiceContext(view, service, now)
    create(context, slot, "moving")
    release(context, slot)
    context.write_to(plan)
