"""Stores each failed task with the end of its log, before the task history's limit deletes both."""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from typing import NamedTuple

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import Changed
from manager.history.archive import Archive
from manager.history.index import Record
from manager.history.owners import owner_of
from manager.logs.node_log import read_node
from manager.logs.selection import NodePart
from pyswarm.api import FailuresRequest, LogMessage, LogsRequest, StoredFailure
from pyswarm.logs.batches import unpacked
from pyswarm.objects import Task, TaskState
from pyswarm.objects.abridged import abridged_task
from pyswarm.rules.tasks.states import WENT_WRONG, ended_at
from pyswarm.specs import keeps_logs
from pyswarm.transport.wire import from_bytes, to_bytes

log = logging.getLogger(__name__)

LOG_LINES, LOG_BYTES = 1000, 128 << 10
LOG_TIMEOUT = 15.0
RETRY_DELAY = 10.0
WORKERS = 4
MAX_QUEUED, MAX_QUEUED_PER_OWNER = 1000, 20


class _Name(NamedTuple):
    """The parts of a record's name."""

    task: str
    state: str
    """Either "whole", or "partial" if the node did not deliver the log."""
    service: str

    @classmethod
    def of(cls, record: Record) -> _Name:
        return cls(*record.name.split(".", 2))


def new_failure(changed: Changed) -> Task | None:
    """Return the task that this change marks as failed, if any."""
    before, after = changed.of(Task)
    known = before is not None and before.status.state in WENT_WRONG
    return after if after is not None and after.status.state in WENT_WRONG and not known else None


class FailureHistory:
    def __init__(self, archive: Archive, controller: Controller, broker: LogBroker) -> None:
        self._archive, self._controller, self._broker = archive, controller, broker
        self._queue = asyncio.Queue[Task](MAX_QUEUED)
        self._queued: set[str] = set()
        self._queued_by_owner = Counter[str]()
        self._partial: dict[str, Record] = {}
        """The records that still lack their log, by task id."""
        self._retry_needed = asyncio.Event()
        controller.observe(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        if self._controller.loaded.is_set():
            for task in filter(None, map(new_failure, changes)):
                cause = task.status.err or task.status.state.name.lower()
                log.warning("task %s on node %s failed: %r", task.name, task.node_id, cause)
                self._enqueue(task)

    def _enqueue(self, task: Task) -> None:
        owner = owner_of(task)
        full = self._queue.full() or self._queued_by_owner[owner] >= MAX_QUEUED_PER_OWNER
        if not full and task.id not in self._queued:
            self._queued.add(task.id)
            self._queued_by_owner[owner] += 1
            self._queue.put_nowait(task)

    async def run(self) -> None:
        await self._catch_up()
        async with asyncio.TaskGroup() as group:
            for _ in range(WORKERS):
                group.create_task(self._work())
            while True:
                await self._retry_needed.wait()
                await asyncio.sleep(RETRY_DELAY)
                self._retry_needed.clear()
                await self._catch_up(only_partial=True)

    async def _catch_up(self, *, only_partial: bool = False) -> None:
        """Queue the failed tasks that are still on record, but whose logs are not stored."""
        tasks = await self._controller.read(
            lambda view: [task for task in view.tasks() if task.status.state in WENT_WRONG]
        )
        stored = {_Name.of(record).task: record for record in await self._archive.records("failures")}
        self._partial = {id: record for id, record in stored.items() if _Name.of(record).state == "partial"}
        for task in tasks:
            if task.id in self._partial or not (only_partial or task.id in stored):
                self._enqueue(task)

    async def _work(self) -> None:
        while True:
            task = await self._queue.get()
            try:
                await self._store(task)
            finally:
                self._queued.discard(task.id)
                self._queued_by_owner -= Counter([owner_of(task)])

    async def _store(self, task: Task) -> None:
        lines = await self._fetch_log(task) if task.status.state == TaskState.FAILED else ()
        partial = any(line.warning for line in lines)
        if partial:
            self._retry_needed.set()
        if task.id in self._partial:
            if partial:
                return
            self._archive.remove(self._partial.pop(task.id))
        name = ".".join(_Name(task.id, "partial" if partial else "whole", task.service_name))
        data = to_bytes(StoredFailure(task=abridged_task(task), lines=lines))
        time = ended_at(task) or task.meta.updated_at
        self._archive.add("failures", min(time, task.meta.updated_at), owner_of(task), name, data)

    async def _fetch_log(self, task: Task) -> tuple[LogMessage, ...]:
        if not keeps_logs(task.spec):
            return ()
        part, request = NodePart(task.node_id, [task]), LogsRequest(tail=LOG_LINES, batches=True)
        lines, size = deque[LogMessage](), 0
        try:
            async with (
                asyncio.timeout(LOG_TIMEOUT),
                aclosing(read_node(self._broker, self._controller.clock, part, request)) as batches,
            ):
                async for line in unpacked(batches):
                    data = line.data[-LOG_BYTES:]
                    lines.append(
                        LogMessage(nanos=line.nanos, stream=line.stream, data=data, warning=line.warning)
                    )
                    size += len(data)
                    while size > LOG_BYTES or len(lines) > 2 * LOG_LINES:
                        size -= len(lines.popleft().data)
        except TimeoutError:
            lines.append(LogMessage(warning=f"the node did not send the log of {task.name} in time"))
        return tuple(lines)

    async def read(self, request: FailuresRequest) -> AsyncIterator[StoredFailure]:
        """Yield the matching failures, newest first."""
        records = [
            record
            for record in reversed(await self._archive.records("failures"))
            if (name := _Name.of(record)).task.startswith(request.task)
            and request.service in ("", name.service)
        ]
        async for _, data in self._archive.read(records):
            yield from_bytes(StoredFailure, data)
            await asyncio.sleep(0)
