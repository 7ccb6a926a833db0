"""Tells a caller that polls the cluster when to check again: soon after a cluster event, and at least once a second."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import Background

SOONEST = 0.05
"""Minimum seconds between checks, no matter how many events arrive."""
LATEST = 1.0
"""The maximum seconds that a caller waits before it checks the cluster again, even if no event arrives. The condition
that it waits for can become true just because time passes, and the event stream may be broken."""


class ChangeNotifier:
    """Listens for cluster events in the background until it is closed. Each event wakes all callers of `wait`."""

    def __init__(self, events: Callable[[], AsyncIterator[object]]) -> None:
        """Start listening in the background. `events` is a function that opens a stream of cluster events.

        Each stream must send one event as soon as it is opened. That wakes the caller of `wait`, so that it notices
        changes that were made while no stream was open.
        """
        self.count = 0
        """The number of events so far."""
        self._changed = asyncio.Event()
        self._listening = Background()
        self._listening.start(self._listen(events), "news")

    async def _listen(self, events: Callable[[], AsyncIterator[object]]) -> None:
        while True:
            with suppress(PyswarmError):  # the caller's own poll reports the same error
                async for _ in events():
                    self.count += 1
                    self._changed.set()
                    self._changed.clear()
            await asyncio.sleep(LATEST)

    async def wait(self, seen: int) -> None:
        """Wait until something may have changed since `count` was `seen`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LATEST):
                await asyncio.sleep(SOONEST)
                if self.count == seen:
                    await self._changed.wait()

    async def close(self) -> None:
        await self._listening.end()
