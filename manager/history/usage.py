"""Stores the mean and peak resource usage of all services and machines, in one record per period.

A period is longer in a larger cluster, so that 30 days always fit the budget."""

import asyncio
import hashlib
import math
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from manager.history.archive import Archive
from manager.history.index import Record
from pyswarm.api import FiguresResponse, UsagePeriod, Use
from pyswarm.plumbing.clock import Clock, in_step

PERIOD, ROWS_PER_PERIOD = 600.0, 50
"""A period lasts `PERIOD` seconds for every `ROWS_PER_PERIOD` services and machines."""
SAVES_PER_PERIOD = 10
SAMPLE_SECONDS, MAX_SAMPLE_SECONDS = 5.0, 30.0
_ROW = struct.Struct("<8s5f")


def _row_key(id: str) -> bytes:
    return hashlib.blake2b(id.encode(), digest_size=8).digest()


@dataclass(slots=True)
class _Totals:
    samples: int = 0
    cpu: float = 0.0
    cpu_peak: float = 0.0
    memory: int = 0
    memory_peak: int = 0
    disk: int = 0

    def add(self, use: Use) -> None:
        self.samples += 1
        self.cpu += use.cpu
        self.memory += use.memory
        self.cpu_peak = max(self.cpu_peak, use.cpu)
        self.memory_peak = max(self.memory_peak, use.memory)
        self.disk = max(self.disk, use.disk)

    def row(self, id: str) -> bytes:
        cpu, memory = self.cpu / self.samples, self.memory / self.samples
        return _ROW.pack(_row_key(id), cpu, self.cpu_peak, memory, self.memory_peak, self.disk)


class UsageRecorder:
    def __init__(self, archive: Archive, clock: Clock, current: Callable[[], FiguresResponse]) -> None:
        self._archive, self._clock, self._current = archive, clock, current
        self._totals: dict[str, _Totals] = {}
        self._start = self._saved_at = 0.0
        self._saved: Record | None = None
        """The record of the unfinished period, which the next save replaces."""

    @property
    def _scale(self) -> int:
        return max(1, math.ceil(len(self._totals) / ROWS_PER_PERIOD))

    async def run(self) -> None:
        while True:
            await asyncio.sleep(in_step(min(SAMPLE_SECONDS * self._scale, MAX_SAMPLE_SECONDS)))
            usage = self._current()
            self.sample((*usage.services, *usage.machines))

    def sample(self, uses: Sequence[Use]) -> None:
        now = self._clock.now()
        if not self._totals:
            self._start = now
        for use in uses:
            self._totals.setdefault(use.id, _Totals()).add(use)
        period = PERIOD * self._scale
        ended = not 0 <= now - self._start < period
        if self._totals and (ended or now - self._saved_at >= period / SAVES_PER_PERIOD):
            if self._saved is not None:
                self._archive.remove(self._saved)
            rows = b"".join(totals.row(id) for id, totals in self._totals.items())
            start = max(min(self._start, now), now - 2 * period)  # the clock may have jumped
            self._saved, self._saved_at = self._archive.add("usage", now, "", str(int(start)), rows), now
        if ended:
            self._totals, self._saved = {}, None

    async def read(self, id: str, since: float) -> tuple[UsagePeriod, ...]:
        key = _row_key(id)
        periods: list[UsagePeriod] = []
        async for record, rows in self._archive.read(await self._archive.records("usage", since)):
            if (offset := rows.find(key)) >= 0:
                _, cpu, cpu_peak, memory, memory_peak, disk = _ROW.unpack_from(rows, offset)
                period = UsagePeriod(
                    start=float(record.name),
                    end=record.time,
                    cpu=cpu,
                    cpu_peak=cpu_peak,
                    memory=int(memory),
                    memory_peak=int(memory_peak),
                    disk=int(disk),
                )
                periods.append(period)
        return tuple(periods)
