"""Gives access to the service record behind a standalone container, in order to change it."""

from __future__ import annotations

from engine_api.containers.view import Container
from pyswarm.errors import Conflict
from pyswarm.objects import Service


def by_hand(container: Container, way_out: str) -> Service:
    """Return the service behind a standalone container. For a service's container, raises Conflict with the hint
    `way_out`."""
    if container.service is None:
        assert container.task is not None, "a container is a service or a task"
        raise Conflict(
            f"container {container.name} belongs to the service {container.task.service_name}: {way_out}"
        )
    return container.service


def changeable(container: Container, way_out: str) -> Service:
    """Like `by_hand`, for a change to a running container. Raises Conflict if an earlier release started it."""
    if container.older:
        raise Conflict(
            f"container {container.name} was started by an earlier release: stop and start it first"
        )
    return by_hand(container, way_out)
