"""Records where the logs of a service's deleted tasks are, so that a query asks only those nodes, and knows what an
unreachable or removed one withholds."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.workloads import KEEPS_ENDED_LOGS
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.specs import keeps_logs


class LogRecorder:
    """The reconciler that writes `Service.log_nodes` and `Service.logs_lost_at`. Its keys are (service id, node id)."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        deleted = change.before if change.after is None else None
        if isinstance(deleted, Task) and _has_kept_log(deleted):
            return [(deleted.service_id, deleted.node_id)]
        if isinstance(deleted, Node):
            return [
                (service.id, deleted.id) for service in view.services() if deleted.id in service.log_nodes
            ]
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [
            (service.id, id) for service in view.services() for id in service.log_nodes if not view.node(id)
        ]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        changed: dict[str, Service] = {}
        for service_id, node_id in keys:
            service = changed.get(service_id) or view.get(Service, service_id)
            if service is None or service.pending_delete:
                continue
            if view.node(node_id) is None:
                others = tuple(id for id in service.log_nodes if id != node_id)
                changed[service_id] = replace(service, log_nodes=others, logs_lost_at=now)
            elif node_id not in service.log_nodes:
                changed[service_id] = replace(service, log_nodes=(*service.log_nodes, node_id))
        return Plan(puts=list(changed.values()))


def _has_kept_log(task: Task) -> bool:
    has_run = bool(task.status.started_at) or task.status.state == TaskState.FAILED
    return has_run and bool(task.node_id) and KEEPS_ENDED_LOGS.holds(task) and keeps_logs(task.spec)
