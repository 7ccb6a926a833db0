"""Collects the logs of services and tasks from their nodes into one stream, as for `service logs`.

An unreachable node produces a warning, and the stream continues without its lines; with --follow, they are sent once
the node connects. Without --follow, the lines of all tasks are sorted by time; with it, they are sent as they
arrive."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.controller import Controller
from manager.dispatcher.broker import LogBroker
from manager.state import Changed, View
from pyswarm.api import Demand, LogMessage, LogsRequest, StoredFailure
from pyswarm.concurrency import Background, run_concurrently
from pyswarm.errors import NoSuchObject, PyswarmError
from pyswarm.grouping import group_by
from pyswarm.logs.batches import merged
from pyswarm.objects import Node, Object, Service, Task, TaskState

MAX_QUEUED_LINES = 1_000
"""The number of log lines buffered for a slow client."""
MAX_QUEUED_BATCHES = 8
"""The number of batches of log lines buffered for a slow client. Each is up to 256 KiB."""


Visibility = Callable[[View], Callable[[Object], bool]]
"""A function that returns a predicate for the objects that the caller may see. It is called again for each read,
because permissions can change."""


def everything(view: View) -> Callable[[Object], bool]:
    del view
    return lambda obj: True


async def stream_logs(
    controller: Controller,
    broker: LogBroker,
    request: LogsRequest,
    visible: Visibility = everything,
    stored: Sequence[StoredFailure] = (),
) -> AsyncIterator[LogMessage]:
    """Yield the requested log lines of the tasks that pass `visible`. Raises NotFound if a service or task does not
    exist. `stored` has the logs of requested tasks that are no longer on record."""
    deleted = {failure.task.id for failure in stored}
    on_record = replace(request, tasks=tuple(id for id in request.tasks if id not in deleted))
    await controller.read(lambda view: _check(view, on_record, visible(view)))
    source = Source(controller, broker, request, visible)
    logs = [_stored_lines(failure, request) for failure in stored]
    parts = [merged(logs), source.follow()] if request.follow else [merged([*logs, source.once()])]
    for part in parts:
        async with contextlib.aclosing(part) as lines:
            async for line in lines:
                yield line


async def _stored_lines(failure: StoredFailure, request: LogsRequest) -> AsyncGenerator[LogMessage]:
    task, until = failure.task, request.until * 1e9 or math.inf
    lines = [line for line in failure.lines if line.nanos <= until or not request.tail_until]
    for line in lines[max(0, len(lines) - request.tail) if request.tail >= 0 else 0 :]:
        wanted = request.stderr if line.stream == "stderr" else request.stdout
        if line.warning or (wanted and request.since * 1e9 <= line.nanos <= until):
            yield labelled(replace(line, task_id=task.id), {task.id: task})


def _check(view: View, request: LogsRequest, visible: Callable[[Object], bool]) -> None:
    for ref in request.services:
        if (service := view.get(Service, ref)) is None or not visible(service):
            raise NoSuchObject("service", ref)
    for ref in request.tasks:
        if (task := view.get(Task, ref)) is None or not visible(task):
            raise NoSuchObject("task", ref)
    for ref in request.nodes:
        if view.get(Node, ref) is None:
            raise NoSuchObject("node", ref)


def selected_tasks(view: View, request: LogsRequest) -> list[Task]:
    """Return the requested tasks that have been assigned to a node, oldest first."""
    tasks = [t for ref in set(request.services) for t in view.tasks_of_service(ref)]
    tasks += [t for ref in request.tasks if (t := view.get(Task, ref)) is not None]
    tasks += [t for ref in set(request.nodes) for t in view.tasks_of_node(ref)]
    if not request.services and not request.tasks and not request.nodes:
        tasks = list(view.tasks())
    unique = {t.id: t for t in tasks if t.node_id and t.status.state >= TaskState.ASSIGNED}
    return sorted(unique.values(), key=lambda t: (t.meta.created_at, t.id))


@dataclass(slots=True)
class Source:
    """Fetches the log lines for one logs request from the nodes' agents."""

    controller: Controller
    broker: LogBroker
    request: LogsRequest
    seen: Visibility = everything

    async def of_node(self, node_id: str, tasks: Sequence[Task]) -> AsyncGenerator[LogMessage]:
        by_id = {task.id: task for task in tasks}
        request = replace(self.request, services=(), tasks=tuple(by_id), nodes=())
        try:
            async with self.broker.ask(node_id, Demand(id="", logs=request), self._depth) as conversation:
                async for answer in conversation.answers():
                    if answer.log is not None:
                        yield labelled(replace(answer.log, node_id=node_id), by_id)
                    elif answer.reply is not None and answer.reply.kind == "error":
                        yield LogMessage(node_id=node_id, warning=answer.reply.text)
                if conversation.lost:
                    yield LogMessage(
                        node_id=node_id, warning=f"the connection to node {conversation.node_name} was lost"
                    )
        except PyswarmError as error:
            yield _missing(node_id, tasks, error)

    @property
    def _depth(self) -> int:
        """The maximum number of log messages to buffer for a client that reads slowly."""
        return MAX_QUEUED_BATCHES if self.request.batches else MAX_QUEUED_LINES

    async def once(self) -> AsyncGenerator[LogMessage]:
        """Yield the existing lines, merged by time."""
        tasks = await self._selected_tasks()
        streams = [self.of_node(node_id, node_tasks) for node_id, node_tasks in by_node(tasks).items()]
        async with contextlib.aclosing(merged(streams)) as messages:
            async for message in messages:
                yield message

    async def _selected_tasks(self) -> list[Task]:
        return await self.controller.read(
            lambda view: list(filter(self.seen(view), selected_tasks(view, self.request)))
        )

    async def follow(self) -> AsyncGenerator[LogMessage]:
        """Yield existing and new lines, including those of tasks that start later."""
        lines: asyncio.Queue[LogMessage | None] = asyncio.Queue(self._depth)
        changed = asyncio.Event()
        changed.set()

        def observe(revision: int, changes: Sequence[Changed]) -> None:
            del revision
            if any(isinstance(c.after, Task) for c in changes):
                changed.set()

        self.controller.observe(observe)
        readers = Background()
        try:
            async with run_concurrently(self._watch(changed, lines, readers)) as (watcher,):
                while (line := await lines.get()) is not None:
                    yield line
                await watcher
        finally:
            self.controller.unobserve(observe)
            await readers.end()

    async def _watch(
        self,
        changed: asyncio.Event,
        lines: asyncio.Queue[LogMessage | None],
        readers: Background,
    ) -> None:
        """Watch the selected tasks, and start reading each task's logs once the task has reached the state STARTING.
        Before that state, the task's node would return no lines and close its log stream.

        Ends the client's stream when this manager is no longer the leader."""
        visible: set[str] = set()
        while True:
            await changed.wait()
            changed.clear()
            try:
                tasks = [t for t in await self._selected_tasks() if t.status.state >= TaskState.STARTING]
            except PyswarmError:
                await lines.put(None)
                raise
            new = [task for task in tasks if task.id not in visible]
            visible &= {task.id for task in tasks}
            visible.update(task.id for task in new)
            for node_id, tasks in by_node(new).items():
                readers.start(self._pump(node_id, tasks, lines), f"logs of {node_id}")

    async def _pump(
        self, node_id: str, tasks: Sequence[Task], lines: asyncio.Queue[LogMessage | None]
    ) -> None:
        # After an election, a client may resume its stream before the agents have found the new leader.
        if not await self.broker.connects_soon(node_id):
            await lines.put(_missing(node_id, tasks, self.broker.not_connected(node_id)))
            await self.broker.wait_connected(node_id)
        async with contextlib.aclosing(self.of_node(node_id, tasks)) as messages:
            async for message in messages:
                await lines.put(message)


def _missing(node_id: str, tasks: Sequence[Task], error: PyswarmError) -> LogMessage:
    names = ", ".join(sorted(task.name for task in tasks))
    return LogMessage(node_id=node_id, warning=f"cannot get the logs of {names}: {error}")


def by_node(tasks: Sequence[Task]) -> dict[str, list[Task]]:
    """Group tasks by node, keeping their order."""
    return group_by(tasks, lambda task: task.node_id)


def labelled(message: LogMessage, tasks: Mapping[str, Task]) -> LogMessage:
    """Return the log message with its task's service, slot and node filled in, which the agent leaves out.

    A node cannot attribute a line to any task but `tasks`."""
    task = tasks.get(message.task_id)
    if task is None:
        return replace(message, task_id="", service_id="", service_name="", slot=0)
    return replace(
        message,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        node_id=task.node_id,
    )
