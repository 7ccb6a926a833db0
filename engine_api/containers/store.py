"""Gives access to the service record behind a standalone container, in order to change it."""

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
    """Check that a container can be changed without stopping it, and return the service record that stores its
    settings.

    Only standalone (`docker run`) containers can be changed. For a container of a Swarm service, this raises Conflict
    with `hint` appended to the message. It also raises Conflict for a running container that an earlier release of
    pyswarm started."""
    if container.is_legacy:
        raise Conflict(
            f"container {container.name} was started by an earlier release of pyswarm, and cannot be changed "
            "while it runs: stop and start it first"
        )
    return standalone_service(container, hint)
