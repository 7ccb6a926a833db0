"""Remembers a stack's removed services for as long as nodes keep logs, so that theirs can still be read."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import KEEPS_ENDED_LOGS
from pyswarm.logs.retention import MAX_AGE, MAX_REMOVED_SERVICES
from pyswarm.objects import RemovedService, Service, StackOrder
from pyswarm.specs import keeps_logs


class RemovalRecorder:
    """The reconciler that writes `StackOrder.removed_services`. It runs before the reaper deletes the services."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        if isinstance(change.after, StackOrder) and change.after.removed_services:
            return [("stack", change.after.id)]
        before, after = change.of(Service)
        # Only the moment of the removal counts. Otherwise a new stack would inherit from a removed one of its name.
        if before is not None and after is not None and after.pending_delete and not before.pending_delete:
            return [("service", after.id)]
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        stacks = [("stack", record.id) for record in view.all(StackOrder) if record.removed_services]
        return [*stacks, *(("service", service.id) for service in view.services() if service.pending_delete)]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        added: dict[str, list[RemovedService]] = {id: [] for kind, id in keys if kind == "stack"}
        for service in filter(None, (view.get(Service, id) for kind, id in keys if kind == "service")):
            removed, stack = _describe(view, service, now), stack_of(service)
            # A stack without a history has been removed, and its logs go with it.
            if removed.log_nodes and KEEPS_ENDED_LOGS.holds(service.spec) and view.revisions(stack):
                added.setdefault(stack, []).append(removed)
        plan = Plan()
        for stack, services in added.items():
            record = view.get(StackOrder, stack) or StackOrder(id=stack)
            by_id = {service.id: service for service in (*record.removed_services, *services)}
            recent = tuple(service for service in by_id.values() if service.removed_at + MAX_AGE > now)
            kept = recent[-MAX_REMOVED_SERVICES:]
            if kept != record.removed_services:
                plan.put(replace(record, removed_services=kept))
            if kept:
                plan.wake_at(("stack", stack), min(service.removed_at for service in kept) + MAX_AGE)
        return plan


def _describe(view: View, service: Service, now: float) -> RemovedService:
    tasks = view.tasks_of_service(service.id)
    nodes = {*service.log_nodes, *(task.node_id for task in tasks if task.node_id and keeps_logs(task.spec))}
    return RemovedService(
        id=service.id,
        name=service.spec.name,
        removed_at=now,
        log_nodes=tuple(sorted(nodes)),
        logs_lost_at=service.logs_lost_at,
    )
