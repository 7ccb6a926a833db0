"""Log forwarding: sends a container's log to a log server if its log driver is `syslog`, `journald`, `gelf` or
`fluentd`.

The log is still stored on the node, so an unreachable server only causes a delay: the server receives the lines
when it is back, unless log rotation has deleted them. The position up to which the log was forwarded is saved next
to the log, so that a restarted agent can resume there.
"""

import asyncio
import logging
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path

from node_agent.interfaces import LogSelection, Paths, Spawn
from node_agent.logs.joining import LineJoiner
from node_agent.logs.log_files import Logs
from node_agent.logs.sinks import Origin, open_sink
from node_agent.threads import in_thread
from pyswarm.docker import expressions, labels
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.identity.container_ids import container_id, container_name
from pyswarm.logs.position import Mark
from pyswarm.objects import Node, Task
from pyswarm.rules.containers import log_tags
from pyswarm.rules.containers.log_drivers import FORWARDING

log = logging.getLogger(__name__)

RETRY = 5.0
"""Seconds before retrying a server that failed."""
FLUSH_TIMEOUT = 2.0
"""Seconds for which a slow or unreachable server can hold up the removal of a task."""
_BATCH = 256
"""Number of lines that are forwarded between two saves of the position in the log."""


class Forwarder:
    """Runs one log reader for each container whose logs are forwarded."""

    def __init__(self, paths: Paths, logs: Logs, node: Node) -> None:
        self._paths = paths
        self._logs = logs
        self._node = node
        self._work: dict[str, asyncio.Task[None]] = {}

    async def start_readers(self, tasks: Mapping[str, Task], group: asyncio.TaskGroup) -> None:
        """Start a reader in `group` for each of the node's tasks that needs one. A reader exits after the task's last
        line."""
        for task in tasks.values():
            await self._start_reader(task, group.create_task)
        for task_id in [id for id, work in self._work.items() if work.done() and id not in tasks]:
            del self._work[task_id]

    async def flush(self, task: Task, spawn: Spawn) -> None:
        """Wait up to FLUSH_TIMEOUT until an ended task's log is forwarded. A short task may not have a reader yet.

        A reader that has opened the log goes on after its deletion, for as long as the server takes the lines."""
        await self._start_reader(task, spawn)
        if reader := self._work.get(task.id):
            await asyncio.wait((reader,), timeout=FLUSH_TIMEOUT)

    async def _start_reader(self, task: Task, spawn: Spawn) -> None:
        driver = task.spec.log_driver
        if driver is None or driver.name not in FORWARDING or task.id in self._work:
            return
        has_log = await in_thread(self._paths.log(task.id).exists)
        if has_log and task.id not in self._work:  # another caller may have started one meanwhile
            self._work[task.id] = spawn(self._forward(task))

    async def _forward(self, task: Task) -> None:
        logged = False
        while True:
            try:
                await self._send(task)
                return
            except (OSError, PyswarmError) as error:
                if not logged:
                    log.warning("cannot forward the log of task %s to the log server: %s", task.name, error)
                logged = True
                await asyncio.sleep(RETRY)
                if not await in_thread(self._paths.log(task.id).exists):
                    return

    async def _send(self, task: Task) -> None:
        driver = task.spec.log_driver
        assert driver is not None
        sink = await asyncio.to_thread(open_sink, driver.name, driver.options, origin(task, self._node))
        mark = self._paths.task_state(task.id) / "forwarded"
        before, resume = await in_thread(_read, mark)
        sent, start = before, resume
        count, position, joiner = 0, Mark(), LineJoiner()
        try:
            async for piece in self._logs.read(task.id, LogSelection(follow=True, since=resume.since)):
                position = position.next(piece.nanos)
                if position <= resume:
                    continue
                if (message := joiner.add(piece)) and position > before:
                    await asyncio.to_thread(sink.send, *message)
                    sent, count = position, count + 1
                if not joiner.holds_data:
                    start = position
                if count >= _BATCH:
                    count = 0
                    await in_thread(_write, mark, sent, start)
            for message in joiner.finish():
                await asyncio.to_thread(sink.send, *message)
            sent = start = max(sent, position)
        finally:
            with closing(sink):
                await in_thread(_write, mark, sent, start)


def _read(mark: Path) -> tuple[Mark, Mark]:
    """Read from the file `mark` how far a container's log has been forwarded.

    Returns two positions in the log: the last record that was sent, and the record after which reading must resume.
    They are usually the same. But stdout, for example, may have an unfinished, unsent line while later lines of stderr
    were sent. Reading must then resume at an earlier position.
    """
    try:
        numbers = [int(word) for word in mark.read_text().split()]
    except FileNotFoundError, ValueError:
        numbers = []
    sent = Mark(numbers[0], numbers[1] if len(numbers) > 1 else 1) if numbers else Mark()
    return sent, Mark(*numbers[2:]) if len(numbers) == 4 else sent


def _write(mark: Path, sent: Mark, resume: Mark) -> None:
    with suppress(OSError):  # the task's files may have been removed
        mark.write_text(" ".join(map(str, sent if resume == sent else (*sent, *resume))))


def origin(task: Task, node: Node) -> Origin:
    """Return the task metadata for log messages. If the tag template fails, the default tag is used."""
    driver, container = task.spec.log_driver, task.spec.container
    options = driver.options if driver is not None else {}
    hostname = node.description.hostname
    try:
        tag = log_tags.render(options.get("tag", ""), task, hostname)
    except Invalid as error:
        log.warning(
            "task %s: cannot render the template logging.options.tag, so the default tag is used: %s",
            task.name,
            error,
        )
        tag = log_tags.render(log_tags.DEFAULT, task, hostname)
    variables = {name: value for name, _, value in (entry.partition("=") for entry in container.env)}
    return Origin(
        container_id=container_id(task),
        name=container_name(task),
        host=hostname,
        image=container.image,
        tag=tag,
        extra=_selected(labels.of_container(task), options, "labels") | _selected(variables, options, "env"),
    )


def _selected(values: Mapping[str, str], options: Mapping[str, str], option: str) -> dict[str, str]:
    """Select the labels or environment variables to send with log messages.

    `option` is `labels` or `env`. The log option of that name lists the names to select, and the log option
    `labels-regex` or `env-regex` selects further names by pattern.
    """
    names = {name.strip() for name in options.get(option, "").split(",")}
    pattern = options.get(f"{option}-regex", "")
    return {
        name: value
        for name, value in values.items()
        if name in names or (pattern and expressions.found(pattern, name))
    }
