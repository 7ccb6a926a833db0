"""Waiting for what becomes of a container."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress

from engine_api import resumable_streams
from engine_api.containers.view import Container
from pyswarm.api import EventMessage
from pyswarm.client import Client
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.objects import Service, Task, TaskState, TaskStatus, terminal
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error
from pyswarm.status.tasks import last_made

PATIENCE = 10.0
"""Most seconds that the managers have to learn what a node has done."""


_PLACE = re.compile(r"^mounts\[\d+\]: (?=invalid mount config)")
"""What stands before docker's own words for it."""


class NotStarted(PyswarmError):
    """A container could not be started; the text is why, as clients show it."""


class BadCommand(NotStarted, Invalid):
    """Its program is not there, or cannot be run: the client's mistake."""


def changes(client: Client, kind: str, key: str, id: str) -> AsyncGenerator[EventMessage]:
    """What exists, then each change."""
    return resumable_streams.objects(client, [("type", kind), (key, id)])


async def end(client: Client, container: Container) -> TaskStatus:
    """The status that a container ends with: of its present run, or of the next one if there is none."""
    now = container.task
    inclusive = now is not None and not terminal(now.status.state)
    key, id = ("service", container.id) if container.service is not None else ("id", container.id)
    async with aclosing(changes(client, "task", key, id)) as events:
        async for event in events:
            task = event.object.task
            if task is None or not (
                follows(task, now) or (inclusive and now is not None and task.id == now.id)
            ):
                continue
            if terminal(task.status.state) or event.action == "remove":
                return task.status
    raise NotFound(f"No such container: {container.id}")


def follows(task: Task, former: Task | None) -> bool:
    """Whether the task was made after another one of its service."""
    return former is None or last_made((former, task)) is not former


async def seen(client: Client, task: Task, holds: Callable[[TaskStatus], bool]) -> None:
    """Returns when the managers know of what its node has done with a task: so does the client's next question."""
    with suppress(TimeoutError):
        async with asyncio.timeout(PATIENCE), aclosing(changes(client, "task", "id", task.id)) as events:
            async for event in events:
                now = event.object.task
                if now is not None and (holds(now.status) or terminal(now.status.state)):
                    return


async def removal(client: Client, service: Service) -> None:
    """Returns when the service is gone."""
    async with aclosing(changes(client, "service", "id", service.id)) as events:
        found = False
        async for event in events:
            found = found or event.action == "exists"
            if event.action == "remove" or (event.action == "synced" and not found):
                return


async def started(client: Client, service: Service, former: Task | None) -> Task:
    """The task that a service was given after `former`, when its process runs or has ended already. Raises NotStarted
    with the reason why it does not come to that."""
    async with aclosing(changes(client, "task", "service", service.id)) as events:
        async for event in events:
            task = event.object.task
            if task is None or not follows(task, former) or event.action == "remove":
                continue
            status = task.status
            if status.started_at:
                return task
            if terminal(status.state) or (status.state == TaskState.PENDING and status.err):
                reason = _PLACE.sub("", status.err)
                error = task_error(status)
                bad_command = error and error.code in (Code.COMMAND_NOT_FOUND, Code.COMMAND_NOT_EXECUTABLE)
                kind = BadCommand if bad_command else NotStarted
                raise kind(reason or f"the container ended before it was started: {status.message}")
    raise NotStarted("the container was removed before it was started")
