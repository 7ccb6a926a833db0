"""Wakes a caller that polls the cluster for a condition when it is time to check again."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from pyswarm.concurrency import Background
from pyswarm.errors import PyswarmError

SOONEST = 0.05
"""Minimum seconds between checks, however much changes."""
LATEST = 1.0
"""Maximum seconds between checks, since time also matters and the event stream may be broken."""


class ChangeNotifier:
    """Listens for events until it is closed."""

    def __init__(self, events: Callable[[], AsyncIterator[object]]) -> None:
        """`events` opens an event stream. Each stream must start with an event, so that changes made before it was
        opened are not missed."""
        self._changed = asyncio.Event()
        self._listening = Background()
        self._listening.start(self._listen(events), "news")

    async def _listen(self, events: Callable[[], AsyncIterator[object]]) -> None:
        while True:
            with suppress(PyswarmError):  # the caller's own poll reports the same error
                async for _ in events():
                    self._changed.set()
            await asyncio.sleep(LATEST)

    async def wait(self) -> None:
        """Wait until something may have changed since the previous call returned."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LATEST):
                await asyncio.sleep(SOONEST)
                await self._changed.wait()
        self._changed.clear()

    async def close(self) -> None:
        await self._listening.end()


# Aliases for the names that earlier releases used.
News = ChangeNotifier
