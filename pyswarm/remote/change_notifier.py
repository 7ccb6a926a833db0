"""For who looks at the cluster again and again until something is so: the moment for the next look."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from pyswarm.concurrency import Background
from pyswarm.errors import PyswarmError

SOONEST = 0.05
"""Seconds from one look to the next, however much changes."""
LATEST = 1.0
"""The same where nothing does: time passes, too, and the stream may be broken."""


class ChangeNotifier:
    """Listens until it is closed."""

    def __init__(self, events: Callable[[], AsyncIterator[object]]) -> None:
        """Each stream of `events` begins with one: what happened before it is not missed."""
        self._heard = asyncio.Event()
        self._listening = Background()
        self._listening.start(self._listen(events), "news")

    async def _listen(self, events: Callable[[], AsyncIterator[object]]) -> None:
        while True:
            with suppress(PyswarmError):  # who looks is told the same
                async for _ in events():
                    self._heard.set()
            await asyncio.sleep(LATEST)

    async def wait(self) -> None:
        """Return when something may have changed since this returned last."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LATEST):
                await asyncio.sleep(SOONEST)
                await self._heard.wait()
        self._heard.clear()

    async def close(self) -> None:
        await self._listening.end()


# Names from earlier releases.
News = ChangeNotifier
