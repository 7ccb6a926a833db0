"""Detects containers that the project's node cannot run, and removes their services."""

import asyncio
from collections.abc import AsyncGenerator, Collection
from contextlib import asynccontextmanager, suppress

from deployer.projects.containers import Container, containers, is_one_off, short_name, stack_services
from deployer.projects.scope import Scope
from pyswarm.docker.container_state import began
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import TaskState
from pyswarm.rules.services.convergence.deadline import BLOCKED_TIMEOUT
from pyswarm.rules.tasks.states import can_never_be_scheduled, fits_nowhere
from pyswarm.rules.tasks.up_to_date import up_to_date


class Unschedulable(PyswarmError):
    """The project's node cannot run a container. The message names the container and the cause."""


def _unscheduled(scope: Scope, ids: Collection[str]) -> list[Container]:
    services = {service.id: service for service in scope.services if service.id in ids}
    return [
        container
        for container in containers(list(services.values()), scope.tasks)
        if fits_nowhere(container.task) and up_to_date(services[container.task.service_id], container.task)
    ]


def _error(scope: Scope, container: Container) -> Unschedulable:
    text = f"container {container.name} cannot run on this node: {container.task.status.err}"
    if container.owner and is_one_off(container.owner) and stack_services(scope.services):
        text += f"\n{scope.name} is a stack. To run the command on any suitable node, use: pyswarm stack run"
    return Unschedulable(text)


def check(scope: Scope, ids: Collection[str]) -> None:
    """Raise Unschedulable if waiting cannot help a container of the services `ids` to be scheduled."""
    for container in _unscheduled(scope, ids):
        if can_never_be_scheduled(container.task):
            raise _error(scope, container)


class PlacementWatch:
    """Limits the wait for the containers of the services `ids` to be scheduled."""

    def __init__(self, scope: Scope, ids: Collection[str]) -> None:
        self._scope, self._ids = scope, ids
        self._since: dict[str, float] = {}

    def check(self) -> None:
        """Like the function `check`, but also report an obstacle that may pass, and raise if it lasts."""
        check(self._scope, self._ids)
        now = asyncio.get_running_loop().time()
        for container in _unscheduled(self._scope, self._ids):
            if container.task.id not in self._since:
                self._scope.display.explain(f"{container.name} is pending: {container.task.status.err}")
            if now - self._since.setdefault(container.task.id, now) >= BLOCKED_TIMEOUT:
                raise _error(self._scope, container)


@asynccontextmanager
async def removing_unscheduled(scope: Scope) -> AsyncGenerator[None]:
    """If the block raises Unschedulable, remove the services that it created and that have not begun to start."""
    existing = {service.id for service in scope.services}
    try:
        yield
    except Unschedulable:
        begun = (
            task for task in scope.tasks if task.status.state == TaskState.STARTING or began(task.status)
        )
        kept = existing | {task.service_id for task in begun}
        for service in scope.services:
            if service.id not in kept and not is_one_off(service):
                with suppress(NotFound):
                    await scope.client.remove("service", service.id)
                scope.report("Service", short_name(service), "Removed")
        raise
