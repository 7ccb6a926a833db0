"""Docker's socket in containers: who asks for it, and which nodes have it to give; pure.

Whoever has the manager's socket rules the cluster. So managers give it to containers that mount it, and workers only
where a person has said so.
"""

from __future__ import annotations

from pyswarm.objects import Node
from pyswarm.specs import ContainerSpec, Mount

PATHS = ("/var/run/docker.sock", "/run/docker.sock")
"""Where programs expect Docker's Engine API. A bind of it leads to pyswarm's own."""
NODE_LABEL = "pyswarm.docker-socket"
"""On a worker, with the value `true`: containers there may have the managers' socket."""


def mounted(container: ContainerSpec) -> tuple[Mount, ...]:
    """The container's binds of Docker's socket."""
    return tuple(mount for mount in container.mounts if mount.type == "bind" and mount.source in PATHS)


def shared_with(node: Node) -> bool:
    """Whether containers on the worker may have the managers' socket."""
    return node.spec.labels.get(NODE_LABEL, "").lower() == "true"


def found_on(node: Node) -> bool:
    """Whether anybody answers at Docker's socket there: a manager, the managers from afar, or a Docker beside them."""
    return node.role == "manager" or shared_with(node) or node.description.docker_socket
