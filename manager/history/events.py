"""Stores events in batches, with one record per owner, and reads them back in their original order."""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import replace

from manager.auth.redaction import box
from manager.core.state import Changed
from manager.history.archive import Archive
from manager.history.failures import new_failure
from manager.history.index import Record
from manager.history.owners import owner_of
from pyswarm.api import EventMessage, ObjectBox, StoredEvents
from pyswarm.objects import Task
from pyswarm.objects.abridged import abridged
from pyswarm.plumbing.concurrency import within
from pyswarm.transport.wire import from_bytes, to_bytes

log = logging.getLogger(__name__)

BATCH_SECONDS = 2.0
"""The longest that an event waits for its batch. A user's action or a failure ends the batch at once."""
PAUSE = 0.1
"""The shortest time between batches."""
MAX_PER_BATCH = {"action": 10_000, "command": 10_000, "failure": 1_000, "change": 2_000, "step": 500}
"""The most changes of each class in a batch, which bounds the work during a very large rollout."""
MAX_PER_TASK_OWNER = 200
MIN_READ = 128
"""Small batches are read together until they have this many events."""

Describe = Callable[[Changed, int, float], list[EventMessage]]
"""Returns the events of a change, given its revision and time."""


def _class_of(changed: Changed | EventMessage) -> str:
    if isinstance(changed, EventMessage):
        return "command"
    if changed.by:
        return "action"
    if not isinstance(changed.obj, Task):
        return "change"
    return "failure" if new_failure(changed) else "step"


class EventHistory:
    def __init__(self, archive: Archive, describe: Describe) -> None:
        self._archive, self._describe = archive, describe
        self._batch: dict[tuple[str, str], list[tuple[int, Changed | EventMessage, int, float]]] = {}
        """The position, change, revision and time of the waiting changes, by series and owner."""
        self._counts = Counter[str]()
        self._omitted = 0
        self._waiting, self._urgent = asyncio.Event(), asyncio.Event()

    def add(self, changed: Changed | EventMessage, revision: int, time: float) -> None:
        """Add a change, or the event of a command on a node, to the batch."""
        category = _class_of(changed)
        if self._counts[category] >= MAX_PER_BATCH[category]:
            self._omitted += 1
            return
        obj = changed.obj if isinstance(changed, Changed) else None
        owner = f"{changed.by or category}:{owner_of(obj) if obj else 'commands:'}"
        entries = self._batch.setdefault(("actions" if changed.by else "events", owner), [])
        if isinstance(obj, Task) and len(entries) >= MAX_PER_TASK_OWNER:
            self._omitted += 1
            return
        entries.append((self._counts.total(), changed, revision, time))
        self._counts[category] += 1
        self._waiting.set()
        if category in ("action", "command", "failure"):
            self._urgent.set()

    async def run(self) -> None:
        while True:
            await self._waiting.wait()
            await within(BATCH_SECONDS, self._urgent.wait())
            await self.end_batch()
            await asyncio.sleep(PAUSE)

    async def end_batch(self) -> None:
        """Archive the waiting changes. Their records are named after the batch's first revision and time."""
        batch, self._batch = self._batch, {}
        if self._omitted:
            log.warning("the history omits %d events of a burst", self._omitted)
        self._omitted = 0
        self._counts.clear()
        self._waiting.clear()
        self._urgent.clear()
        first_revision, first_time = min((entries[0][2:] for entries in batch.values()), default=(0, 0.0))
        for (series, owner), entries in batch.items():
            events = [
                (position, event)
                for position, changed, revision, time in entries
                for event in self._events(changed, revision, time)
            ]
            if events:
                name = f"{first_revision}_{int(first_time)}"
                self._archive.add(series, events[-1][1].time, owner, name, to_bytes(_stored(events)))
            await asyncio.sleep(0)

    def _events(self, changed: Changed | EventMessage, revision: int, time: float) -> list[EventMessage]:
        if isinstance(changed, EventMessage):
            return [changed]
        return [_abridged(event, changed) for event in self._describe(changed, revision, time)]

    async def read(self, since: float, until: float, before: float) -> AsyncIterator[list[EventMessage]]:
        """Yield the events of the batches that overlap a period, except those from the revision `before` on."""
        records = await self._archive.records("actions", since) + await self._archive.records("events", since)
        records = [record for record in records if _start(record)[0] < before and _start(record)[1] <= until]
        name = ""
        batch: list[tuple[int, EventMessage]] = []
        async for record, data in self._archive.read(sorted(records, key=_start)):
            if record.name != name and len(batch) >= MIN_READ:
                yield _in_order(batch, before)
                batch = []
            name, stored = record.name, from_bytes(StoredEvents, data)
            batch += zip(stored.positions, stored.events, strict=True)
            batch += zip(stored.record_positions, stored.record_events, strict=True)
            if len(batch) >= MIN_READ:
                await asyncio.sleep(0)
        if batch:
            yield _in_order(batch, before)


def _abridged(event: EventMessage, changed: Changed) -> EventMessage:
    if event.object == ObjectBox():
        return event
    return replace(event, object=box(abridged(changed.obj)), abridged=True)


def _stored(events: list[tuple[int, EventMessage]]) -> StoredEvents:
    objects = [(position, event) for position, event in events if event.abridged]
    records = [(position, event) for position, event in events if not event.abridged]
    return StoredEvents(
        positions=tuple(position for position, _ in objects),
        events=tuple(event for _, event in objects),
        record_positions=tuple(position for position, _ in records),
        record_events=tuple(event for _, event in records),
    )


def _start(record: Record) -> tuple[int, int]:
    revision, _, time = record.name.partition("_")
    return int(revision), int(time)


def _in_order(batch: list[tuple[int, EventMessage]], before: float) -> list[EventMessage]:
    # Commands have no revision of their own, so several batches can have one name.
    ordered = sorted(batch, key=lambda entry: (entry[1].revision, entry[1].time, entry[0]))
    return [event for _, event in ordered if event.revision < before]
