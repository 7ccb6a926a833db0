"""What a deploy has to tell about services that have Docker's socket."""

from __future__ import annotations

from collections.abc import Iterable

from manager.state import View
from pyswarm.objects import Service
from pyswarm.status import docker_socket
from pyswarm.status.tasks import is_global
from pyswarm.validation.constraints import node_matches

MOST_NAMED = 5


def notes_on_sockets(view: View, services: Iterable[Service]) -> list[str]:
    """The workers that a global service leaves out, since nobody answers at Docker's socket there."""
    return [
        f"service {service.spec.name} mounts Docker's socket, which managers have: it leaves out {names}. "
        f"`pyswarm node update --label-add {docker_socket.NODE_LABEL}=true NODE` lets containers on a worker have it, "
        "and with it the cluster"
        for service in services
        if (names := _left_out(view, service))
    ]


def _left_out(view: View, service: Service) -> str:
    if not is_global(service) or not docker_socket.mounted(service.spec.task.container):
        return ""
    constraints = service.spec.task.placement.constraints
    names = sorted(
        node.description.hostname or node.id
        for node in view.nodes()
        if node_matches(constraints, node) and not docker_socket.found_on(node)
    )
    more = f" and {len(names) - MOST_NAMED} more" if len(names) > MOST_NAMED else ""
    return ", ".join(names[:MOST_NAMED]) + more
