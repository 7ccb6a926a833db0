"""Detects that the disk of the state directory has stopped completing writes."""

import asyncio
import math
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from pyswarm.host.descriptors import closing_fd
from pyswarm.objects import Finding
from pyswarm.plumbing.clock import Clock, in_step
from pyswarm.plumbing.concurrency import SingleFlight, within

PERIOD = 10.0
"""Seconds between test writes."""
EXCUSE_AFTER, REPORT_AFTER, EXCUSE_UNTIL = 2.0, 10.0, 300.0
"""Seconds that a write must take before failed health checks are blamed on the disk, before the node reports a problem,
and before the checks count again, so that tasks which need a dead disk are replaced."""


class StallDetector:
    """Times writes to a small file, one at a time."""

    def __init__(self, directory: Path, clock: Clock) -> None:
        self._directory = directory
        self._clock = clock
        self._writes = SingleFlight[None, None]()
        self._write_began = 0.0
        self._stall_ended = -math.inf
        self.findings: tuple[Finding, ...] = ()

    async def run(self, changed: Callable[[], None]) -> None:
        """Keep `findings` up to date, and call `changed` after each change."""
        try:
            while True:
                await asyncio.sleep(in_step(PERIOD))
                if not await self._writes_within(REPORT_AFTER):
                    self.findings = (self._finding(),)
                    changed()
                    await self._writes_within(None)
                    self.findings = ()
                    changed()
        finally:
            await self._writes.end()

    async def excuses(self, began: float) -> bool:
        """Return whether a stall may have failed a health check that began at this monotonic time."""
        if await self._writes_within(EXCUSE_AFTER):
            return self._stall_ended >= began
        return self._clock.monotonic() - self._write_began < EXCUSE_UNTIL

    async def _writes_within(self, seconds: float | None) -> bool:
        return await within(seconds, self._writes.do(None, self._timed_write))

    async def _timed_write(self) -> None:
        self._write_began = self._clock.monotonic()
        with suppress(OSError):  # other checks report a full or read-only disk
            await asyncio.to_thread(self._write)
        if self._clock.monotonic() - self._write_began >= EXCUSE_AFTER:
            self._stall_ended = self._clock.monotonic()

    def _write(self) -> None:
        # Overwriting in place costs one block, and no commit of the file system's journal.
        descriptor = os.open(self._directory / "write-test", os.O_WRONLY | os.O_CREAT | os.O_DSYNC, 0o600)
        with closing_fd(descriptor):
            os.write(descriptor, b"\n")

    def _finding(self) -> Finding:
        return Finding(
            check="disk",
            text=f"the disk of {self._directory} is stalled: a write has taken more than {REPORT_AFTER:.0f} s",
            remedy="check `dmesg`, and whether a snapshot or `fsfreeze` is in progress",
            severe=True,
        )
