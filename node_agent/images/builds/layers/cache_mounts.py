"""The directories behind `RUN --mount=type=cache`, and their locks."""

from __future__ import annotations

import asyncio
import hashlib
import itertools
import os
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.layers.staging import FILES, staged
from node_agent.threads import in_thread

Initialize = Callable[[Path], Awaitable[None]]
"""Gives a new, empty cache its owner, mode and first files."""


class CacheMounts:
    def __init__(self, directory: Path, scratch: Path) -> None:
        self.directory = directory
        self._scratch = scratch
        self._locks = WeakValueDictionary[Path, asyncio.Lock]()

    @asynccontextmanager
    async def use(self, name: str, sharing: str, initialize: Initialize) -> AsyncGenerator[Path]:
        """Yield the directory of the cache `name`, which may be any text.

        `sharing` is `shared`, `locked` or `private`. To avoid deadlocks, a step takes each of its caches once, in the
        order of their names."""
        digest = hashlib.sha256(os.fsencode(name)).hexdigest()
        instances = (self.directory / f"{digest}-{number}" for number in itertools.count())
        entry = next(instances)
        while sharing == "private" and self._lock(entry).locked():
            entry = next(instances)
        async with self._lock(entry):
            if not await in_thread(entry.exists):
                async with staged(entry, self._scratch) as files:
                    await initialize(files)
            await in_thread(os.utime, entry)  # tells garbage collection of the use
            if sharing != "shared":
                yield entry / FILES
                return
        yield entry / FILES

    def _lock(self, entry: Path) -> asyncio.Lock:
        return self._locks.setdefault(entry, asyncio.Lock())
