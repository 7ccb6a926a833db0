"""Finds the tasks and the nodes that a logs request selects. Does no I/O."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from manager.core.state import View
from pyswarm.api import LogsRequest
from pyswarm.errors import NoSuchObject
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.identity.workloads import KEEPS_ENDED_LOGS
from pyswarm.objects import Node, Object, RemovedService, Service, StackOrder, Task, TaskState
from pyswarm.plumbing.grouping import group_by
from pyswarm.specs import ServiceSpec

Sees = Callable[[Object], bool]
"""Returns whether the caller may see an object."""


@dataclass(frozen=True, slots=True)
class NodePart:
    """What one node is asked for."""

    node_id: str
    tasks: Sequence[Task]
    services: Sequence[Service] = ()
    """The services of which it may have kept logs."""
    node: Node | None = None


@dataclass(frozen=True, slots=True)
class Selection:
    parts: Sequence[NodePart]
    services: Sequence[Service]
    """The services whose kept logs are wanted."""
    recorded: Collection[str]
    """The ids of their tasks on record, selected or not. No node may pass one off as a kept log."""


def check(view: View, request: LogsRequest, sees: Sees) -> None:
    """Raise NoSuchObject for an id that the caller cannot see. A stack may have lost a service since it was listed."""
    visible = [service for service in _services(view, request) if sees(service)] if request.services else []
    known = {service.id for service in visible}
    known.update(service.spec.name for service in visible if view.get(Service, service.id) is None)
    for ref in () if request.stacks else request.services:
        if ref not in known:
            raise NoSuchObject("service", ref)
    for ref in request.tasks:
        if (task := view.get(Task, ref)) is None or not sees(task):
            raise NoSuchObject("task", ref)
    for ref in request.nodes:
        if view.get(Node, ref) is None:
            raise NoSuchObject("node", ref)


def select(view: View, request: LogsRequest, sees: Sees) -> Selection:
    """Return what to ask each node for."""
    by_node = group_by(selected_tasks(view, request, sees), lambda task: task.node_id)
    services = [
        service
        for service in (_services(view, request) if request.kept else ())
        if KEEPS_ENDED_LOGS.holds(service.spec) and sees(service)
    ]
    keepers: dict[str, list[Service]] = {}
    recorded: set[str] = set()
    for service in services:
        tasks = view.tasks_of_service(service.id)
        recorded.update(task.id for task in tasks)
        for node_id in {*service.log_nodes, *(task.node_id for task in tasks)}:
            if view.node(node_id) is not None:
                keepers.setdefault(node_id, []).append(service)
    parts = [
        NodePart(node_id, by_node.get(node_id, ()), keepers.get(node_id, ()), view.node(node_id))
        for node_id in sorted({*by_node, *keepers})
    ]
    return Selection(parts, services, recorded)


def selected_tasks(view: View, request: LogsRequest, sees: Sees) -> list[Task]:
    """Return the requested tasks that are on a node, oldest first.

    A task is followed only from the state STARTING on. Before it, its node would end the log at once."""
    if _selects_everything(request):
        tasks = list(view.tasks())
    else:
        service_ids = {*request.services, *(service.id for service in _services(view, request))}
        tasks = [task for id in service_ids for task in view.tasks_of_service(id)]
        tasks += [task for id in request.tasks if (task := view.get(Task, id)) is not None]
        tasks += [task for id in set(request.nodes) for task in view.tasks_of_node(id)]
    first_state = TaskState.STARTING if request.follow else TaskState.ASSIGNED
    unique = {
        task.id: task for task in tasks if task.node_id and task.status.state >= first_state and sees(task)
    }
    return sorted(unique.values(), key=lambda task: (task.meta.created_at, task.id))


def _services(view: View, request: LogsRequest) -> list[Service]:
    removed = removed_services(view) if request.kept else []
    if _selects_everything(request):
        return [*view.services(), *removed]
    stacks = set(filter(None, request.stacks))
    members = [service for service in view.services() if stack_of(service) in stacks] if stacks else []
    named = list(filter(None, (view.get(Service, id) for id in request.services)))
    # A service that was pruned and has come back, as in a rollback, continues its earlier logs.
    returned = {(stack_of(service), service.spec.name) for service in named}
    refs = set(request.services)
    earlier = [
        service
        for service in removed
        if stack_of(service) in stacks
        or (stack_of(service), service.spec.name) in returned
        or not refs.isdisjoint((service.id, service.spec.name))
    ]
    return list({service.id: service for service in (*named, *members, *earlier)}.values())


def removed_services(view: View) -> list[Service]:
    """Return stand-ins for the deleted services whose logs have stayed with their stacks."""
    return [
        _stand_in(view, record.id, removed)
        for record in view.all(StackOrder)
        for removed in record.removed_services
        if view.get(Service, removed.id) is None
    ]


def _stand_in(view: View, stack: str, removed: RemovedService) -> Service:
    has_lost_node = any(view.node(id) is None for id in removed.log_nodes)
    return Service(
        id=removed.id,
        spec=ServiceSpec(name=removed.name, labels=stack_labels(stack)),
        log_nodes=removed.log_nodes,
        logs_lost_at=removed.removed_at if has_lost_node else removed.logs_lost_at,
    )


def _selects_everything(request: LogsRequest) -> bool:
    return not (request.services or request.tasks or request.nodes or request.stacks)
