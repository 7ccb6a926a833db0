"""Sends the lines of containers on to the log servers that their specs name.

The node keeps each log as it does any other, so a server that is away costs nothing but time: its lines follow when it
is back, as far as the log reaches. How far a log was sent is beside it, for the next agent.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import Paths, Wanted
from node_agent.logs.log_files import Logs
from node_agent.logs.sinks import Origin, open_sink
from pyswarm.docker.gotemplate import Struct, Template
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.logs.position import Mark
from pyswarm.objects import Node, Task
from pyswarm.validation.log_drivers import FORWARDING

log = logging.getLogger(__name__)

RETRY = 5.0
"""Seconds until the next attempt at a server that took nothing."""
_BATCH = 256
"""Lines after which it is written down how far the log was sent."""


class Forwarder:
    """A reader for each container whose lines are to go elsewhere as well."""

    def __init__(self, paths: Paths, logs: Logs, node: Node) -> None:
        self._paths = paths
        self._logs = logs
        self._node = node
        self._work: dict[str, asyncio.Task[None]] = {}

    def keep(self, tasks: Mapping[str, Task], group: asyncio.TaskGroup) -> None:
        """Have a reader in `group` for each of the node's tasks that needs one. It ends with the task's last line."""
        for task_id, task in tasks.items():
            driver = task.spec.log_driver
            if driver is None or driver.name not in FORWARDING or task_id in self._work:
                continue
            if self._paths.log(task_id).exists():
                self._work[task_id] = group.create_task(self._forward(task))
        for task_id in [id for id, work in self._work.items() if work.done() and id not in tasks]:
            del self._work[task_id]

    async def _forward(self, task: Task) -> None:
        told = False
        while True:
            try:
                await self._send(task)
                return
            except (OSError, PyswarmError) as error:
                if not told:
                    log.warning("the log of %s is not taken by its server: %s", task.name, error)
                told = True
                await asyncio.sleep(RETRY)
                if not self._paths.log(task.id).exists():
                    return

    async def _send(self, task: Task) -> None:
        driver = task.spec.log_driver
        assert driver is not None
        sink = await asyncio.to_thread(open_sink, driver.name, driver.options, origin(task, self._node))
        mark = self._paths.task_state(task.id) / "forwarded"
        before = sent = _read(mark)
        count, place = 0, Mark()
        try:
            async for line in self._logs.read(task.id, Wanted(follow=True, since=before.since)):
                place = place.next(line.nanos)
                if place <= before:
                    continue
                await asyncio.to_thread(sink.send, line)
                sent, count = place, count + 1
                if count % _BATCH == 0:
                    _write(mark, sent)
        finally:
            _write(mark, sent)
            sink.close()


def _read(mark: Path) -> Mark:
    """The last line that was sent."""
    try:
        nanos, _, number = mark.read_text().partition(" ")
        return Mark(int(nanos), int(number or "1"))
    except (FileNotFoundError, ValueError):
        return Mark()


def _write(mark: Path, sent: Mark) -> None:
    with suppress(OSError):  # the task's files may be gone with it
        mark.write_text(f"{sent.nanos} {sent.number}")


def origin(task: Task, node: Node) -> Origin:
    """What messages say of a container. Raises Invalid for a tag that is no template."""
    driver, container = task.spec.log_driver, task.spec.container
    options = driver.options if driver is not None else {}
    context = Struct(
        {
            "ID": task.id[:12],
            "FullID": task.id,
            "Name": task.name,
            "ImageName": container.image,
            "DaemonName": "docker",
        }
    )
    wanted = {name.strip() for name in options.get("env", "").split(",")}
    variables = (entry.partition("=") for entry in container.env)
    labels = {name.strip() for name in options.get("labels", "").split(",")}
    try:
        tag = Template(options.get("tag") or "{{.ID}}").execute(context)
    except Invalid as error:
        raise Invalid(f"logging.options.tag: {error}") from error
    return Origin(
        task_id=task.id,
        name=task.name,
        host=node.description.hostname,
        image=container.image,
        tag=tag,
        extra={
            **{name: value for name, value in container.labels.items() if name in labels},
            **{name: value for name, _, value in variables if name in wanted},
        },
    )
