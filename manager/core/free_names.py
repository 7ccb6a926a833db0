"""Checks that the name of a new object is free. Does no I/O."""

from collections.abc import Callable
from functools import partial

from manager.core.state import View
from pyswarm.errors import AlreadyExists, Conflict
from pyswarm.identity.mentions import display_name, mention
from pyswarm.objects import Config, Network, Secret, Service, Volume
from pyswarm.rules.tasks.states import holds_resources, lost
from pyswarm.status.phrases import join, phrase


class RemovalPending(Conflict):
    """Raised when an object with the requested name is still being removed. The same request succeeds once the object
    is gone."""

    def __init__(self, message: str, is_gone: Callable[[View], bool]) -> None:
        super().__init__(message)
        self.is_gone = is_gone


def check_free(view: View, cls: type[Service | Network | Volume | Secret | Config], name: str) -> None:
    taken = view.by_name(cls, name)
    if taken is None:
        return
    kind_name = cls.__name__.lower()
    if isinstance(taken, (Service, Network)) and taken.pending_delete:
        left = join(", ", _not_stopped(view, taken))
        raise RemovalPending(
            phrase(
                "{} {} is still being removed{}: try again when it is gone",
                kind_name,
                name,
                left and phrase(": {}", left),
            ),
            partial(is_gone, taken),
        )
    raise AlreadyExists(f"{kind_name} {name} already exists")


def is_gone(removed: Service | Network, view: View) -> bool:
    found = view.get(type(removed), removed.id)
    return found is None or not found.pending_delete


def _not_stopped(view: View, removed: Service | Network) -> list[str]:
    """Describe the tasks that a removal is waiting for, each with its node."""
    service = isinstance(removed, Service)
    tasks = view.tasks_of_service(removed.id) if service else view.tasks_of_network(removed.id)
    blocking = [(task, view.node(task.node_id)) for task in tasks if holds_resources(task)]
    return sorted(
        phrase("task {} has not stopped on node {}", mention(task, task.name), display_name(node))
        for task, node in blocking
        if node is not None and not lost(node)
    )
