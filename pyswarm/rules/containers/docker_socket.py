"""Pure functions for the Docker socket (/var/run/docker.sock) in containers: which containers mount it, and which nodes
provide it.

The socket leads to a manager's Engine API, and so gives full control of the cluster. A container on a manager always
gets the socket if it mounts that path. A container on a worker gets it only if a user has enabled this with a node
label."""

from pyswarm.objects import Node
from pyswarm.specs import ContainerSpec, Mount

PATHS = ("/var/run/docker.sock", "/run/docker.sock")
"""The paths at which programs expect Docker's Engine API. A bind mount of one of them gets pyswarm's socket."""
NODE_LABEL = "pyswarm.docker-socket"
"""Node label that, when `true` on a worker, lets its containers use the managers' socket."""


def mounted(container: ContainerSpec) -> tuple[Mount, ...]:
    """Return the container's bind mounts of the Docker socket."""
    return tuple(mount for mount in container.mounts if mount.type == "bind" and mount.source in PATHS)


def shared_with(node: Node) -> bool:
    """Return whether a worker has the node label that lets its containers use the managers' Docker socket."""
    return node.spec.labels.get(NODE_LABEL, "").lower() == "true"


def found_on(node: Node) -> bool:
    """Return whether containers on the node can mount a Docker socket. That is so on a manager, on a worker that relays
    the socket to the managers, and on a node that runs its own dockerd."""
    return node.role == "manager" or shared_with(node) or node.description.docker_socket
