"""Takes records away: tasks that are told to go and have gone, history beyond the limit, removed services.

Keys: `("slot", slot_key)` for one slot's history, `("service", id)` for a service that is (being) removed, or is to go
with its only task (`docker run --rm`).
(Removed networks are the allocator's.)

A node that is down holds up no removal: the service goes without its word. What it was told to stop stays on
record, and keeps what it has there, until the node is back and has stopped it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.orchestrator.tasks import node_lost
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import Cluster, Node, Service, Task, TaskState, alive
from pyswarm.status.tasks import age_order, ended_at, lost, slot_key, wanted

LINGER = 10.0
"""Seconds that a container made by hand is there after its end, so that whoever waits for it learns how it ended."""


class TaskReaper:
    """Deletes what nobody needs to see any more."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Task):
            return _keys_of_task(change, view, obj)
        if isinstance(obj, Service):
            return (("service", obj.id),) if change.after is None or obj.pending_delete else ()
        if isinstance(obj, Node):
            return _removed_on(view, obj) if lost(obj) else ()
        if isinstance(obj, Cluster):
            return self.everything(view) if _limit_changed(change) else ()
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        keys: dict[Key, None] = {}
        for task in view.tasks():
            if not wanted(task) or not alive(task.status.state):
                keys["slot", slot_key(task)] = None
            if view.get(Service, task.service_id) is None:
                keys["service", task.service_id] = None
        gone = (s for s in view.services() if s.pending_delete or s.spec.standalone == "remove")
        keys.update((("service", s.id), None) for s in gone)
        return keys

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        gone: dict[str, None] = {}
        for kind, id in keys:
            if kind == "service":
                _dismiss_service(view, id, plan, gone)
                _expire(view, id, plan, now)
        for kind, id in keys:
            if kind == "slot":
                _reap_slot(view, id, plan, gone)
        return plan


def reapable(task: Task) -> bool:
    """Whether the record may go as soon as it is not wanted: it ended, or it never came to a node's care."""
    return not alive(task.status.state) or task.status.state < TaskState.ASSIGNED


def _keys_of_task(change: Changed, view: View, task: Task) -> list[Key]:
    service = view.get(Service, task.service_id)
    keys: list[Key] = []
    if service is None or service.pending_delete or service.spec.standalone == "remove":
        keys.append(("service", task.service_id))
    elif change.after is not None and (
        change.before is None or not wanted(task) or not alive(task.status.state)
    ):
        keys.append(("slot", slot_key(task)))  # a new task makes history of the one before it
    return keys


def _removed_on(view: View, node: Node) -> list[Key]:
    """The services that are being removed, and whose removal need not wait for the node any more."""
    services = {task.service_id: view.get(Service, task.service_id) for task in view.tasks_of_node(node.id)}
    return [
        ("service", id) for id, service in services.items() if service is not None and service.pending_delete
    ]


def _limit_changed(change: Changed) -> bool:
    before, after = change.of(Cluster)
    return (
        before is not None
        and after is not None
        and before.spec.task_history_limit != after.spec.task_history_limit
    )


def _dismiss_service(view: View, service_id: str, plan: Plan, gone: dict[str, None]) -> None:
    """Tell a removed service's tasks to go, delete those that have gone, and in the end the record."""
    service = view.get(Service, service_id)
    if service is not None and not service.pending_delete:
        return
    left = False
    for task in view.tasks_of_service(service_id):
        if not task.service_id:
            continue  # an attachment that is not a service's
        if reapable(task):
            plan.delete(task)
            gone[task.id] = None
            continue
        left = left or not node_lost(view, task.node_id)
        if task.desired_state < TaskState.REMOVE:
            plan.put(replace(task, desired_state=TaskState.REMOVE, waiting_for="", waiting_reason=None))
    if service is not None and not left:
        plan.delete(service)


def _expire(view: View, service_id: str, plan: Plan, now: float) -> None:
    """Remove a service that is to go when its task has ended."""
    service = view.get(Service, service_id)
    if service is None or service.pending_delete or service.spec.standalone != "remove":
        return
    tasks = view.tasks_of_service(service_id)
    if not tasks or any(alive(task.status.state) for task in tasks):
        return
    due = max(map(ended_at, tasks)) + LINGER
    if due > now:
        plan.wake_at(("service", service_id), due)
    else:
        plan.put(replace(service, pending_delete=True))


def _reap_slot(view: View, key: str, plan: Plan, gone: dict[str, None]) -> None:
    tasks = [task for task in view.tasks_in_slot(key) if task.id not in gone]
    history: list[Task] = []
    for task in tasks:
        if not task.service_id or not reapable(task):
            continue
        if task.desired_state >= TaskState.REMOVE or (
            not wanted(task) and task.status.state < TaskState.ASSIGNED
        ):
            plan.delete(task)
        elif not alive(task.status.state) and not _proves_completion(task, tasks):
            history.append(task)
    newest = max((t for t in tasks if t.desired_state < TaskState.REMOVE), key=age_order, default=None)
    limit = view.settings.task_history_limit
    if limit == 0 and newest is not None and newest.layer:
        limit = 1  # its node keeps the files of a container for as long as it knows of a run
    if limit < 0:
        return
    past = sorted((t for t in history if t is not newest), key=lambda t: (ended_at(t), age_order(t)))
    for task in past[: max(0, len(past) - limit)]:
        plan.delete(task)


def _proves_completion(task: Task, slot: Iterable[Task]) -> bool:
    """Whether a job's slot would be done again without this record: its node was held for lost, and a later task of the
    same run was stopped when it came back with the work done."""
    return (
        task.job_iteration is not None
        and task.status.state == TaskState.COMPLETE
        and any(t.job_iteration == task.job_iteration and age_order(t) > age_order(task) for t in slot)
    )
