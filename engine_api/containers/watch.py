"""Waits for changes in a container's state."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace

from engine_api import resumable_streams
from engine_api.containers.view import Container
from pyswarm.api import EventMessage
from pyswarm.client import Client
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.objects import Service, Task, TaskState, TaskStatus, terminal
from pyswarm.rules.tasks.states import awaited_disk, last_made, slot_key
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error

STATUS_TIMEOUT = 10.0
"""Maximum number of seconds to wait for the managers to learn of a change on a node."""


class NotStarted(PyswarmError):
    """A container could not be started. The message is the reason, as clients show it."""


class NotScheduled(NotStarted):
    """The container's node cannot run it."""


class BadCommand(NotStarted, Invalid):
    """The container's command is missing or not executable, which is a client error."""


class MissingCommand(BadCommand):
    """The container's command does not exist."""


def changes(client: Client, kind: str, key: str, id: str) -> AsyncGenerator[EventMessage]:
    """Watch the cluster objects of type `kind` that match the filter `key=id`. The stream has one event for each
    existing object, and then one for each change."""
    return resumable_streams.objects(client, [("type", kind), (key, id)])


async def wait_for_exit(client: Client, container: Container, *, or_restart: bool = False) -> TaskStatus:
    """Wait until the container exits, and return its task's final status. If it is not running, wait until it has been
    started and exits.

    With `or_restart`, also return when the container's process is restarted within the same task. The status then has
    the exit code of the process that ended."""
    now = container.task
    started = {now.id: now.status.started_at} if now is not None else {}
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
            if or_restart and started.get(task.id, 0) not in (0, task.status.started_at):
                return replace(task.status, exit_code=task.status.previous_exit_code)
            started[task.id] = task.status.started_at
    raise NotFound(f"No such container: {container.id}")


def follows(task: Task, previous: Task | None) -> bool:
    """Return whether `task` was created after `previous`, another task of the same service."""
    return previous is None or last_made((previous, task)) is not previous


async def wait_until_recorded(client: Client, task: Task, predicate: Callable[[TaskStatus], bool]) -> None:
    """Wait until the managers have recorded a change that a node made to a task, so that the client's next request sees
    it."""
    with suppress(TimeoutError):
        async with (
            asyncio.timeout(STATUS_TIMEOUT),
            aclosing(changes(client, "task", "id", task.id)) as events,
        ):
            async for event in events:
                now = event.object.task
                if now is not None and (predicate(now.status) or terminal(now.status.state)):
                    return


async def removal(client: Client, service: Service) -> None:
    """Wait until the service is removed."""
    async with aclosing(changes(client, "service", "id", service.id)) as events:
        found = False
        async for event in events:
            found = found or event.action == "exists"
            if event.action == "remove" or (event.action == "synced" and not found):
                return


async def started(client: Client, service: Service, previous: Task | None, *, slot: str = "") -> Task:
    """Wait until a task of the service that is newer than the task `previous` has started its process, and return that
    task. Raises NotStarted with the reason if the task cannot start. `slot` is the key of the only slot to watch."""
    async with aclosing(changes(client, "task", "service", service.id)) as events:
        async for event in events:
            task = event.object.task
            if task is None or not follows(task, previous) or event.action == "remove":
                continue
            if slot and slot_key(task) != slot:
                continue
            status = task.status
            if status.started_at:
                return task
            if _cannot_be_placed(status) or awaited_disk(task):
                raise NotScheduled(status.err)
            if terminal(status.state):
                raise _start_error(status)
    raise NotStarted("the container was removed before it was started")


def _cannot_be_placed(status: TaskStatus) -> bool:
    """Return whether a task is pending for a reason that the nodes' next reports will not end."""
    error = task_error(status) if status.state == TaskState.PENDING else None
    brief = (Code.WAITING_FOR_VOLUME_CHECK, Code.WAITING_FOR_VOLUME_REMOVAL)
    return error is not None and error.code not in brief


def _start_error(status: TaskStatus) -> NotStarted:
    """Return the error for a container that could not start, in Docker's words where its clients expect them."""
    error = task_error(status)
    if error is None:
        return NotStarted(f"the container stopped before it could start: {status.message}")
    if error.code == Code.BIND_SOURCE_MISSING:
        source = error.argument("source")
        return NotStarted(f'invalid mount config for type "bind": bind source path does not exist: {source}')
    if error.code == Code.COMMAND_NOT_FOUND:
        return MissingCommand(error.text)
    return BadCommand(error.text) if error.code == Code.COMMAND_NOT_EXECUTABLE else NotStarted(error.text)
