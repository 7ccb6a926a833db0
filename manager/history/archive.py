"""Keeps the history's records in the store, compressed and encrypted. Only their index stays in memory."""

import asyncio
import logging
import zlib
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from itertools import islice

from manager.history.index import BUDGETS, MIB, OVERHEAD, Record, Series
from manager.store import Blobs
from pyswarm.api import HISTORY_SECONDS
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)

READ_BATCH, WRITE_BATCH = 32, 500
RETRY_DELAY = 10.0
EXPIRY_PERIOD = 3600.0


class Archive:
    """Adding a record never waits or fails: `run` writes it as soon as the store accepts it."""

    def __init__(
        self, blobs: Blobs, clock: Clock, seal: Callable[[bytes], bytes], unseal: Callable[[bytes], bytes]
    ) -> None:
        self._blobs, self._clock, self._seal, self._unseal = blobs, clock, seal, unseal
        self._series = {name: Series(budget) for name, budget in BUDGETS.items()}
        self._unwritten: dict[str, bytes | None] = {}
        """The changes that the store has not confirmed, by key. None is a deletion."""
        self._changed = asyncio.Event()
        self._loaded = False

    def add(self, series: str, time: float, owner: str, name: str, data: bytes) -> Record:
        sealed = self._seal(zlib.compress(data, 3))
        record = Record(series, float(time), owner, name, len(sealed) + OVERHEAD)
        self._unwritten[record.key] = sealed
        self._index(record)
        return record

    def remove(self, record: Record) -> None:
        self._series[record.series].discard(record)
        self._unwritten[record.key] = None
        self._changed.set()

    def _index(self, record: Record) -> None:
        for dropped in self._series[record.series].add(record):
            self._unwritten[dropped.key] = None
        self._changed.set()

    async def records(self, series: str, since: float = 0.0) -> list[Record]:
        """Return the records of a series, oldest first."""
        await self._load()
        since = max(since, self._clock.now() - HISTORY_SECONDS)
        return sorted(record for record in self._series[series] if record.time >= since)

    async def read(self, records: Sequence[Record]) -> AsyncIterator[tuple[Record, bytes]]:
        """Yield each record with its data, except those that are damaged or were dropped meanwhile."""
        for start in range(0, len(records), READ_BATCH):
            batch = {record.key: record for record in records[start : start + READ_BATCH]}
            unwritten = {key: self._unwritten[key] for key in batch if key in self._unwritten}
            values = {**await self._blobs.read(list(batch)), **unwritten}
            for key, record in batch.items():
                if (sealed := values.get(key)) is None:
                    continue
                try:
                    data = zlib.decompress(self._unseal(sealed))
                except PyswarmError, zlib.error:
                    log.warning("skipped the damaged history record %s", key)
                else:
                    yield record, data

    async def run(self) -> None:
        next_expiry = 0.0
        while True:
            try:
                if self._clock.monotonic() >= next_expiry:
                    await self.expire()
                    next_expiry = self._clock.monotonic() + EXPIRY_PERIOD
                self._changed.clear()
                await self.flush()
            except PyswarmError as error:
                log.warning("cannot store the cluster's history, and will try again: %s", error)
                await asyncio.sleep(RETRY_DELAY)
            else:
                await within(EXPIRY_PERIOD, self._changed.wait())

    async def expire(self) -> None:
        await self._load()
        for series in self._series.values():
            for record in series.expired(self._clock.now()):
                self.remove(record)

    async def flush(self) -> None:
        """Write the waiting changes, in transactions small enough not to delay the control loop."""
        while self._unwritten:
            batch: dict[str, bytes | None] = {}
            size = 0
            for key, value in islice(self._unwritten.items(), WRITE_BATCH):
                batch[key] = value
                if (size := size + len(value or b"")) > MIB // 2:
                    break
            await self._blobs.write(batch)
            for key, value in batch.items():
                if self._unwritten.get(key, b"") is value:
                    del self._unwritten[key]

    async def _load(self) -> None:
        keys = () if self._loaded else await self._blobs.list()
        if self._loaded:  # possibly by another caller meanwhile
            return
        self._loaded = True
        known = {record for series in self._series.values() for record in series}
        for key in keys:
            with suppress(ValueError):  # a later release may have other keys
                record = Record.parse(key)
                if record.series in BUDGETS and record not in known:
                    self._index(record)
