"""Undoes the eviction of tasks that survived their node's outage and were not replaced elsewhere. Does no I/O.

When a node goes down, its tasks are evicted so that replacements can start on other nodes. Some tasks have nowhere else
to go: they are bound to the node by a volume or a constraint, or belong to a global service. If they are still running
when the node returns, stopping them would only start them again on the same node. They are therefore kept.

This is the only case in which a task's desired state moves backwards, from SHUTDOWN. The node's agent never sees the
SHUTDOWN, because it is undone in the transaction that registers the returning node.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.tasks.jobs_state import free_slots
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.tasks.states import age_order, is_job, iteration_of, live, of_service, slot_key


def keep_survivors(tx: Transaction, node_id: str, running: Collection[str]) -> None:
    """Undo the eviction of tasks that kept running while their node was down. Call this when the node returns.

    `running` has the ids of the tasks that still run on the node. A task is kept only if none of its replacements has
    been assigned to a node yet. Those pending replacements are then removed.

    The reconcilers run afterwards, in the same commit. They evict a kept task again if, during the outage, the node was
    drained, a placement constraint changed, or one of the task's volumes was reassigned to another node.
    """
    for task in sorted(tx.view.tasks_of_node(node_id), key=age_order):
        service = tx.view.get(Service, task.service_id)
        if task.id not in running or service is None or not _can_be_kept(tx.view, service, task, tx.now):
            continue
        for successor in list(_successors(tx.view, task)):
            tx.put(replace(successor, desired_state=TaskState.REMOVE))
        desired = TaskState.COMPLETE if is_job(service) else TaskState.RUNNING
        tx.put(replace(task, desired_state=desired, evicted=False))


def _can_be_kept(view: View, service: Service, task: Task, now: float) -> bool:
    if (
        not task.evicted
        or task.held
        or task.desired_state != TaskState.SHUTDOWN
        or not alive(task.status.state)
    ):
        return False
    if service.pending_delete or service.spec.stopped:
        return False
    if any(each.status.state >= TaskState.ASSIGNED for each in _successors(view, task)):
        return False
    return not is_job(service) or _job_continues(view, service, task, now)


def _successors(view: View, task: Task) -> Iterator[Task]:
    """Yield the tasks that were created to replace the evicted task `task`.

    A replacement is skipped if it ended, or was told to stop, before it was ever assigned to a node. It is also skipped
    if it was assigned to the same node as `task` and then evicted too.
    """
    for other in view.tasks_of_slot(task):
        if other.id == task.id or other.meta.created_at < task.meta.created_at:
            continue
        placed = other.status.state >= TaskState.ASSIGNED and bool(other.node_id)
        if live(other) or (placed and not (other.evicted and other.node_id == task.node_id)):
            yield other


def _job_continues(view: View, service: Service, task: Task, now: float) -> bool:
    """Return whether the task belongs to the job's current run, and keeping it respects `max_concurrent`."""
    if (task.job_iteration or 0) != iteration_of(service):
        return False
    current = of_service(service, view.tasks_of_service(service.id))
    return free_slots(service, current, now, exclude={slot_key(task)}) != 0
