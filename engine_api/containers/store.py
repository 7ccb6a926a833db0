"""Gives access to the service record behind a standalone container, in order to change it."""

from __future__ import annotations

from engine_api.containers.view import Container
from pyswarm.errors import Conflict
from pyswarm.objects import Service


def standalone_service(container: Container, hint: str) -> Service:
    """Return the service record that represents a standalone container. For a container that belongs to a Swarm
    service, raises Conflict with `hint` appended to the message."""
    if container.service is None:
        assert container.task is not None, "a container is a service or a task"
        raise Conflict(
            f"container {container.name} belongs to the service {container.task.service_name}: {hint}"
        )
    return container.service


def changeable(container: Container, hint: str) -> Service:
    """Return the service record that represents a standalone (`docker run`) container, for a caller that will change
    the container without stopping it.

    Raises Conflict if the container belongs to a Swarm service (with `hint` appended to the message), or if it is
    running and was started by an earlier release of pyswarm."""
    if container.is_legacy:
        raise Conflict(
            f"container {container.name} was started by an earlier release of pyswarm, and cannot be changed "
            "while it runs: stop and start it first"
        )
    return standalone_service(container, hint)
