"""Warns about global services that do not run on some workers, because they mount Docker's socket and those workers
have none.

The warnings are shown by a deploy and by `pyswarm why`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from pyswarm.objects import Node, Service
from pyswarm.status import docker_socket
from pyswarm.status.tasks import is_global
from pyswarm.validation.constraints import node_matches

MAX_NAMED = 5


def notes_on_sockets(nodes: Collection[Node], services: Iterable[Service]) -> list[str]:
    """Return a warning for each global service that mounts Docker's socket, and so cannot run on the workers that lack
    that socket."""
    return [
        f"service {service.spec.name} mounts Docker's socket, which only managers have, so it does not run "
        f"on {names}. `pyswarm node update --label-add {docker_socket.NODE_LABEL}=true NODE` gives a "
        "worker's containers access to the socket, and with it control of the cluster"
        for service in services
        if (names := _skipped_note(nodes, service))
    ]


def _skipped_note(nodes: Iterable[Node], service: Service) -> str:
    if not is_global(service) or not docker_socket.mounted(service.spec.task.container):
        return ""
    constraints = service.spec.task.placement.constraints
    names = sorted(
        node.hostname_or_id
        for node in nodes
        if node_matches(constraints, node) and not docker_socket.found_on(node)
    )
    more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
    return ", ".join(names[:MAX_NAMED]) + more
