"""The task reaper deletes records: removed tasks that have stopped, task history beyond `--task-history-limit`, and
removed services.

A node that is down does not delay a service's removal. The service's tasks on that node stay on record, and keep their
resources, until the node returns and stops them. Removed networks are deleted by the allocator.

The reconciler has two kinds of work key (`manager.core.state.Key`):

- `("slot", slot_key)`: trim the task history of one slot (replica).
- `("service", id)`: finish removing a service, or remove one whose only task has exited (`docker run --rm`,
  `stack run`)."""

import math
from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.tasks import stop_order
from manager.tasks.depends import all_dependencies
from manager.tasks.records import node_lost
from pyswarm.identity.one_off import REMOVE_ON_EXIT_LABEL
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import Cluster, Node, Service, Task, TaskState, alive
from pyswarm.rules.tasks.states import age_order, ended_at, lost, slot_key, wanted
from pyswarm.rules.tasks.stopping import LINGER, describe_kill
from pyswarm.rules.tasks.up_to_date import up_to_date

KILL_LINGER = 1.0
"""Seconds for which a task that was killed at its stop stays on record. Otherwise one commit would hold both its end
and its deletion, and the waiting command would never learn of the kill."""


class TaskReaper:
    """Deletes task and service records that are no longer needed."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Task):
            return _keys_of_task(change, view, obj)
        if isinstance(obj, Service):
            return _keys_of_removed(view, obj) if change.after is None or obj.pending_delete else ()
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
        gone = (s for s in view.services() if s.pending_delete or _removed_on_exit(s))
        keys.update((("service", s.id), None) for s in gone)
        return keys

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        gone: dict[str, None] = {}
        for kind, id in keys:
            if kind == "service":
                _remove_service(view, id, plan, gone, now)
                _expire(view, id, plan, now)
        for kind, id in keys:
            if kind == "slot":
                _reap_slot(view, id, plan, gone, now)
        return plan


def reapable(task: Task) -> bool:
    """Return whether the task certainly has no running container, so that its record can safely be deleted: it has
    exited, or was never assigned to a node."""
    return not alive(task.status.state) or task.status.state < TaskState.ASSIGNED


def _lingers(task: Task, key: Key, plan: Plan, now: float) -> bool:
    """Return whether the task has just been killed, and if so, have `key` reconciled when it may be deleted."""
    until = task.meta.updated_at + KILL_LINGER
    if now >= until or describe_kill(task) is None:
        return False
    plan.wake_at(key, until)
    return True


def _keys_of_removed(view: View, service: Service) -> list[Key]:
    waiting = all_dependencies(view, service, only_removed=True)
    return [("service", removed.id) for removed in (service, *waiting)]


def _keys_of_task(change: Changed, view: View, task: Task) -> list[Key]:
    service = view.get(Service, task.service_id)
    keys: list[Key] = []
    if service is not None and service.pending_delete:
        keys += _keys_of_removed(view, service)
    elif service is None or _removed_on_exit(service):
        keys.append(("service", task.service_id))
    elif change.after is not None and (
        change.before is None or not wanted(task) or not alive(task.status.state)
    ):
        keys.append(("slot", slot_key(task)))  # a new task turns its predecessor into history
    return keys


def _removed_on(view: View, node: Node) -> list[Key]:
    """Return the reconciler's work queue keys for the services that are being removed and have tasks on `node`.

    The node is down, so neither these services nor their dependencies have to wait for those tasks any longer."""
    services = {task.service_id: view.get(Service, task.service_id) for task in view.tasks_of_node(node.id)}
    removed = (service for service in services.values() if service is not None and service.pending_delete)
    return [key for service in removed for key in _keys_of_removed(view, service)]


def _limit_changed(change: Changed) -> bool:
    before, after = change.of(Cluster)
    return (
        before is not None
        and after is not None
        and before.spec.task_history_limit != after.spec.task_history_limit
    )


def _remove_service(view: View, service_id: str, plan: Plan, gone: dict[str, None], now: float) -> None:
    """Advance the removal of a service. Its stopped tasks are deleted, and its other tasks are told to stop. The
    service's own record is deleted last."""
    service = view.get(Service, service_id)
    if service is not None and not service.pending_delete:
        return
    if service is not None and (until := stop_order.waits_until(view, service)) > now:
        if until < math.inf:
            plan.wake_at(("service", service_id), until)
        return
    left = False
    for task in view.tasks_of_service(service_id):
        if not task.service_id:
            continue  # a network attachment, which belongs to no service
        if _lingers(task, ("service", service_id), plan, now):
            left = True
            continue
        if reapable(task):
            plan.delete(task)
            gone[task.id] = None
            continue
        left = left or not node_lost(view, task.node_id)
        if task.desired_state < TaskState.REMOVE:
            plan.put(replace(task, desired_state=TaskState.REMOVE, waiting_for="", waiting_reason=None))
    if service is not None and not left:
        plan.delete(service)


def _removed_on_exit(service: Service) -> bool:
    """Return whether the service is removed automatically when its task exits: a container run with `--rm`, or the
    job of a `stack run`, whose client may have disconnected by then."""
    spec = service.spec
    if spec.standalone == "remove" or REMOVE_ON_EXIT_LABEL in spec.labels:
        return True
    return workload_of(spec) is ONE_OFF and spec.task.container.attach_first


def _expire(view: View, service_id: str, plan: Plan, now: float) -> None:
    """Remove a `--rm` container's service once its task has exited."""
    service = view.get(Service, service_id)
    if service is None or service.pending_delete or not _removed_on_exit(service):
        return
    tasks = view.tasks_of_service(service_id)
    if not tasks or any(alive(task.status.state) for task in tasks):
        return
    due = max(map(ended_at, tasks)) + LINGER
    if due > now:
        plan.wake_at(("service", service_id), due)
    else:
        plan.put(replace(service, pending_delete=True))


def _reap_slot(view: View, key: str, plan: Plan, gone: dict[str, None], now: float) -> None:
    tasks = [task for task in view.tasks_in_slot(key) if task.id not in gone]
    newest = max((t for t in tasks if t.desired_state < TaskState.REMOVE), key=age_order, default=None)
    history: list[Task] = []
    for task in tasks:
        if not task.service_id or not reapable(task) or _lingers(task, ("slot", key), plan, now):
            continue
        if (
            task.desired_state >= TaskState.REMOVE
            or (not wanted(task) and task.status.state < TaskState.ASSIGNED)
            or _is_replaced_container(view, task, newest)
        ):
            plan.delete(task)
        elif not alive(task.status.state) and not _proves_completion(task, tasks):
            history.append(task)
    limit = view.settings.task_history_limit
    if limit == 0 and newest is not None and newest.kept_container:
        limit = 1  # a node keeps a container's files only while one of its tasks is on record
    if limit < 0:
        return
    older = sorted((t for t in history if t is not newest), key=lambda t: (ended_at(t), age_order(t)))
    for task in older[: max(0, len(older) - limit)]:
        plan.delete(task)


def _is_replaced_container(view: View, task: Task, newest: Task | None) -> bool:
    """Return whether the task is an ended run of a project's container that has been recreated. As history, it would
    keep that container's writable layer and image on the node."""
    if newest is not None and newest.replica_container == task.replica_container:
        return False
    service = view.get(Service, task.service_id) if task.replica_container else None
    return service is not None and not alive(task.status.state) and not up_to_date(service, task)


def _proves_completion(task: Task, slot: Iterable[Task]) -> bool:
    """Return whether `task` is a job's completed task that must be kept, although its slot (replica) has a newer task.

    For example, a node is marked down and its task is replaced. The node then returns and reports the task as
    completed, so the replacement is stopped. If the completed task were deleted, the slot would look unfinished and run
    again."""
    return (
        task.job_iteration is not None
        and task.status.state == TaskState.COMPLETE
        and any(t.job_iteration == task.job_iteration and age_order(t) > age_order(task) for t in slot)
    )
