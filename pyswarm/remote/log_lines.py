"""Resolves names to the services and tasks whose logs are wanted, and formats log lines for display."""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import groupby

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.docker import human
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Conflict, NoSuchObject, NotFound
from pyswarm.identity.stack_names import member_key, stack_filter, stack_of
from pyswarm.logs.batches import STREAM, TEXT
from pyswarm.logs.ordering import Line
from pyswarm.objects import Service, Task
from pyswarm.remote.failures import past_failure
from pyswarm.specs import keeps_logs
lazy from pyswarm.client import Client

Label = Callable[[LogMessage], str]
"""Returns the text to put before the lines of a message's task."""


class Prefix:
    """Builds the prefix of each line, `web.1.<task>@node    | `, with the bars aligned."""

    def __init__(self, nodes: dict[str, str], resolve: bool, task_ids: bool, full: bool, slots: int) -> None:
        self._nodes = nodes
        self._resolve = resolve
        self._task_ids = task_ids
        self._full = full
        self._width = len(str(slots))

    def of(self, message: LogMessage) -> str:
        service = message.service_name if self._resolve and message.service_name else message.service_id
        slot = str(message.slot) if message.slot else human.short(message.node_id, self._full)
        name = f"{service}.{slot}"
        if self._task_ids:
            name += f".{human.short(message.task_id, self._full)}"
        node = self._nodes.get(message.node_id, message.node_id) if self._resolve else message.node_id
        padding = " " * max(0, self._width - len(slot)) if message.slot else ""
        return f"{name}@{node}{padding}    | "


class ShortPrefix:
    """Builds the prefix of each line on a terminal, `web.1 | `, with the bars aligned.

    The stack's name is left out if all the logs are from one stack. A global service's task is named by its node.
    """

    def __init__(self, services: Sequence[Service], tasks: Sequence[Task], nodes: dict[str, str]) -> None:
        self._nodes = nodes
        stacks = {stack_of(service) for service in services}
        stacks |= {stack_of(task) for task in tasks}
        self._stack = stacks.pop() if len(stacks) == 1 else ""
        names = [self._name(task.service_name, task.slot, task.node_id) for task in tasks]
        self._width = max(map(len, names), default=0)

    def of(self, message: LogMessage) -> str:
        name = self._name(message.service_name or message.service_id, message.slot, message.node_id)
        self._width = max(self._width, len(name))  # a task may be newer than the command
        return f"{name:<{self._width}} | "

    def _name(self, service: str, slot: int, node_id: str) -> str:
        service = member_key(self._stack, service) if self._stack else service
        return f"{service}.{slot or self._nodes.get(node_id) or human.short(node_id)}"


def label_lines(
    lines: Sequence[Line], label: Label | None, *, timestamps: bool, label_first: bool = False
) -> list[bytes]:
    """Return the lines' texts without newlines, each after its time and its task's label, if those are wanted."""
    sources = {source.task_id: source for _, source, _ in lines}
    labels = {task_id: label(source).encode() if label else b"" for task_id, source in sources.items()}
    if not timestamps:
        return [labels[source.task_id] + line[TEXT] for _, source, line in lines]
    if label_first:
        return [b"%s%sZ %s" % (labels[source.task_id], time, line[TEXT]) for time, source, line in lines]
    return [b"%sZ %s%s" % (time, labels[source.task_id], line[TEXT]) for time, source, line in lines]


def print_lines(lines: Sequence[Line], texts: Sequence[bytes], *, split_streams: bool = True) -> None:
    """Print a text for each line: with `split_streams` to the stream that it was written to, otherwise to stdout."""
    streams = [line[STREAM] for _, _, line in lines] if split_streams else [b"stdout"] * len(lines)
    start = 0
    for stream, run in groupby(streams):
        end = start + len(list(run))
        out = sys.stderr.buffer if stream == b"stderr" else sys.stdout.buffer
        out.write(b"\n".join(texts[start:end]) + b"\n")
        out.flush()
        start = end


@dataclass(frozen=True, slots=True)
class LogSources:
    """The services, tasks and stacks whose logs to show. `services` includes the stacks' present ones."""

    services: list[Service]
    tasks: list[Task]
    stacks: list[str]
    removed: list[str]
    """The names of removed services whose logs have stayed with their stacks."""

    def request(self) -> LogsRequest:
        """Return the request for all their logs, including the kept ones."""
        return LogsRequest(
            services=(*(service.id for service in self.services), *self.removed),
            tasks=tuple(task.id for task in self.tasks),
            stacks=tuple(self.stacks),
            kept=True,
        )


async def log_sources(client: Client, names: Sequence[str]) -> LogSources:
    """Resolve names of stacks, services and tasks. Raises Conflict if a named service or task has the log driver
    `none`."""
    services: list[Service] = []
    tasks: list[Task] = []
    stacks: list[str] = []
    removed: list[str] = []
    for name in names:
        stack = await client.services([stack_filter(name)])
        if stack:
            services += [each for each in stack if keeps_logs(each.spec.task)]
            stacks.append(name)
            continue
        try:
            service, task = await find(client, name)
        except NotFound:
            if await has_logs(client, LogsRequest(services=(name,))):
                removed.append(name)
                continue
            if await has_logs(client, LogsRequest(stacks=(name,))):  # all its services have been removed
                stacks.append(name)
                continue
            service, task = None, await past_failure(client, name)
            if task is None:
                raise
        spec = service.spec.task if service else task.spec if task else None
        if spec is not None and not keeps_logs(spec):
            raise Conflict(
                f"{name}: configured logging driver does not support reading: the driver is `none`, which "
                "keeps no logs"
            )
        services += [service] if service else []
        tasks += [task] if task else []
    return LogSources(services, tasks, stacks, removed)


async def has_logs(client: Client, request: LogsRequest) -> bool:
    """Return whether the request finds any logs. No listing has the removed services whose logs are kept."""
    try:
        return bool([message async for message in client.logs(replace(request, tail=1, kept=True))])
    except NotFound:
        return False


async def find(client: Client, name: str) -> tuple[Service | None, Task | None]:
    """Find the service with that name, or else the task. Raises NotFound, naming both kinds."""
    with suppress(NotFound):
        return await client.get(Service, name), None
    try:
        return None, await client.get(Task, name)
    except NotFound:
        raise NoSuchObject("task or service", name, await near(client, name)) from None


async def near(client: Client, name: str) -> str:
    """Return ` (did you mean web?)` if a service has a similar name, and "" otherwise."""
    return did_you_mean(name, [each.spec.name for each in await client.services()])
