"""Finds the tasks and the nodes that a logs request selects. Does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from manager.state import View
from pyswarm.api import LogsRequest
from pyswarm.errors import NoSuchObject
from pyswarm.grouping import group_by
from pyswarm.objects import Node, Object, Service, Task, TaskState
from pyswarm.stack_names import stack_of
from pyswarm.workloads import KEEPS_ENDED_LOGS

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
    for ref in () if request.stacks else request.services:
        if (service := view.get(Service, ref)) is None or not sees(service):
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
    if _selects_everything(request):
        return list(view.services())
    stacks = set(filter(None, request.stacks))
    members = [service for service in view.services() if stack_of(service) in stacks] if stacks else []
    named = filter(None, (view.get(Service, id) for id in request.services))
    return list({service.id: service for service in (*named, *members)}.values())


def _selects_everything(request: LogsRequest) -> bool:
    return not (request.services or request.tasks or request.nodes or request.stacks)
