"""Makes room for builds, pulls and transfers, and keeps them from filling the disk."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from node_agent.images.collection.collector import Collector, Loss
from node_agent.images.collection.space import GIB, MIB, NoSpace, Space, keeping_free, measure
from node_agent.images.store.library import Library
from node_agent.images.store.program import Progress
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)

_IDLE_TIMEOUT = 120.0
"""Seconds for which work that ran out of space waits for other builds and pulls, which prevent collection."""


@dataclass(frozen=True, slots=True)
class Activity:
    """A kind of work that adds images. Each amount is a fraction of the disk, and a limit in bytes."""

    name: str
    headroom: tuple[float, int]
    """The free space to aim for beforehand."""
    floor: tuple[float, int]
    """The free space at which the work is stopped."""


BUILD = Activity("build", headroom=(0.30, 2 * GIB), floor=(0.08, GIB))
DOWNLOAD = Activity("image", headroom=(0.15, GIB), floor=(0.03, 512 * MIB))
"""A task may be waiting for a download, so builds are stopped first."""


FreeLogs = Callable[[int], None]
"""Deletes kept logs of this many bytes. It blocks."""


@dataclass(eq=False, slots=True)
class _Attempt:
    had_company: bool = False
    """Whether another build has run at the same time."""


class DiskBudget:
    def __init__(self, library: Library, collector: Collector, free_logs: FreeLogs) -> None:
        self._free_logs = free_logs
        self._directory = library.buildah.root
        self._ownership = library.ownership
        self._collector = collector
        self._builds: set[_Attempt] = set()
        """The running attempts of builds."""
        self._retrying = asyncio.Lock()

    async def make(self, activity: Activity) -> Space:
        """Free space for an activity, and return its floor. Recent caches go only if it could not start otherwise."""
        disk = await measure(self._directory)
        headroom, floor = disk.total.share(*activity.headroom), disk.total.share(*activity.floor)
        if not disk.free.covers(headroom):
            await self._collector.free(headroom, Loss.OLD_RELEASE)
            await self._collector.free(floor, Loss.RECENT_CACHE)
            await self.reclaim_logs(DOWNLOAD.headroom)
        return floor

    async def reclaim_logs(self, wanted: tuple[float, int]) -> None:
        """Delete kept logs until this part of the disk is free. They go last, because nothing can bring them back."""
        disk = await measure(self._directory)
        if (missing := disk.total.share(*wanted).size - disk.free.size) > 0:
            await asyncio.to_thread(self._free_logs, missing)

    @asynccontextmanager
    async def receiving(self, activity: Activity) -> AsyncGenerator[None]:
        """Make room for a client's upload, which cannot be repeated. Raises NoSpace."""
        async with keeping_free(self._directory, await self.make(activity), activity.name):
            yield

    async def run[T](
        self,
        activity: Activity,
        work: Callable[[], Awaitable[T]],
        progress: Progress = log.warning,
        clean_up: Callable[[], Awaitable[None]] | None = None,
    ) -> T:
        """Make room and run `work`, during which nothing is collected. Raises NoSpace.

        Its need is unknown in advance. So if it runs out of space, it is repeated as long as more can be freed.
        `clean_up` deletes what such an attempt has left outside the image store.

        A full disk stops all builds, whichever has filled it. They are then repeated one at a time."""
        floor = await self.make(activity)
        async with AsyncExitStack() as turn:
            has_turn = False
            while True:
                before, attempt = (await measure(self._directory)).free, _Attempt()
                try:
                    return await self._attempt(attempt, activity, floor, work)
                except NoSpace as error:
                    if attempt.had_company and not has_turn:
                        progress(
                            "The disk became nearly full during several builds: trying again, one at a time"
                        )
                        await turn.enter_async_context(self._retrying)
                        await within(_IDLE_TIMEOUT, self._ownership.additions.idle.wait())
                        floor, has_turn = await self.make(activity), True
                        continue
                    if clean_up:
                        await clean_up()
                    if not await self._enlarge(before, floor, lacks_inodes=error.lacks_inodes):
                        raise
                progress("The disk was nearly full: removed unused images and build cache, trying again")

    async def _attempt[T](
        self, attempt: _Attempt, activity: Activity, floor: Space, work: Callable[[], Awaitable[T]]
    ) -> T:
        if activity is BUILD:
            self._builds.add(attempt)
            for each in self._builds:
                each.had_company |= len(self._builds) > 1
        try:
            async with self._ownership.adding(), keeping_free(self._directory, floor, activity.name):
                try:
                    return await work()
                except BaseException:
                    self._collector.expect_leftovers()
                    raise
        finally:
            self._builds.discard(attempt)

    async def _enlarge(self, before: Space, floor: Space, *, lacks_inodes: bool) -> bool:
        """Try to double the free bytes or inodes. Returns whether another attempt is worthwhile."""
        await within(_IDLE_TIMEOUT, self._ownership.additions.idle.wait())

        def times(factor: float) -> Space:
            if lacks_inodes:
                return Space(floor.size, int(factor * max(before.inodes, floor.inodes)))
            return Space(int(factor * max(before.size, floor.size)), floor.inodes)

        await self._collector.free(times(2), Loss.OLD_RELEASE)
        if not (await measure(self._directory)).free.covers(times(1.1)):
            await self._collector.free(times(2), Loss.RECENT_CACHE)
        free = (await measure(self._directory)).free
        if not lacks_inodes and not free.covers(times(1.1)):
            await asyncio.to_thread(self._free_logs, times(2).size - free.size)
        return (await measure(self._directory)).free.covers(times(1.1))
