"""Writing the record of a container that was made by hand: the service that it is."""

from __future__ import annotations

from engine_api.containers.view import Container
from pyswarm.errors import Conflict
from pyswarm.objects import Service


def by_hand(container: Container, way_out: str) -> Service:
    """The service that a container made by hand is. Raises Conflict for one of a service, with the way out."""
    if container.service is None:
        assert container.task is not None, "a container is a service or a task"
        raise Conflict(
            f"container {container.name} belongs to the service {container.task.service_name}: {way_out}"
        )
    return container.service


def changeable(container: Container, way_out: str) -> Service:
    """The same of one that is to change while it runs. Raises Conflict for one that an earlier release has started."""
    if container.older:
        raise Conflict(
            f"container {container.name} was started by an earlier release: stop and start it first"
        )
    return by_hand(container, way_out)
