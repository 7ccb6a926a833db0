"""Gives access to the service record behind a standalone container, in order to change it."""

from __future__ import annotations

from engine_api.containers.view import Container
from pyswarm.errors import Conflict
from pyswarm.objects import Service


def standalone_service(container: Container, hint: str) -> Service:
    """Return the service behind a standalone container. For a service's container, raises Conflict with the hint
    `hint`."""
    if container.service is None:
        assert container.task is not None, "a container is a service or a task"
        raise Conflict(
            f"container {container.name} belongs to the service {container.task.service_name}: {hint}"
        )
    return container.service


def changeable(container: Container, hint: str) -> Service:
    """Like `standalone_service`, to change a running container. Raises Conflict if an earlier release started it."""
    if container.older:
        raise Conflict(
            f"container {container.name} was started by an earlier release: stop and start it first"
        )
    return standalone_service(container, hint)
