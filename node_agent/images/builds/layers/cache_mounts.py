"""The directories behind `RUN --mount=type=cache`, and their locks."""

import asyncio
import hashlib
import itertools
import os
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.layers.staging import FILES, delete_entry, staged
from node_agent.images.store.operation_counter import OperationCounter
from node_agent.threads import in_thread

Initialize = Callable[[Path], Awaitable[None]]
"""Gives a new, empty cache its owner, mode and first files."""


@dataclass
class _Access:
    """Admits either one step or any number of sharing steps to a cache."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    sharers: OperationCounter = field(default_factory=OperationCounter)

    @property
    def busy(self) -> bool:
        return self.lock.locked() or not self.sharers.idle.is_set()


class CacheMounts:
    def __init__(self, directory: Path, scratch: Path) -> None:
        self.directory = directory
        self._scratch = scratch
        self._accesses = WeakValueDictionary[Path, _Access]()

    @asynccontextmanager
    async def use(
        self, name: str, sharing: str, initialize: Initialize, on_wait: Callable[[], None], variant: str = ""
    ) -> AsyncGenerator[Path]:
        """Yield the directory of the cache `name`. Each `variant` has its own. Both may be any text.

        `sharing` is `shared`, `locked` or `private`. To avoid deadlocks, a step takes each of its caches once, in the
        order of their names. `on_wait` is called if a locked cache is in use."""
        prefix = f"{_digest(name)}-{_digest(variant)}"
        instances = (self.directory / f"{prefix}-{number}" for number in itertools.count())
        entry = next(instances)
        while sharing == "private" and self._access(entry).busy:
            entry = next(instances)
        access = self._access(entry)
        if sharing == "locked" and access.busy:
            on_wait()
        async with access.lock:
            if not await in_thread(entry.exists):
                async with staged(entry, self._scratch) as files:
                    await initialize(files)
            await in_thread(os.utime, entry)  # tells garbage collection of the use
            if sharing != "shared":
                await access.sharers.idle.wait()
                yield entry / FILES
                return
        with access.sharers:
            yield entry / FILES

    async def discard(self, name: str, batch: str) -> None:
        """Delete all variants of a cache, unless this batch of builds has done so already.

        A later build of the batch does not repeat the common steps, and may need what they have put into the cache."""
        # The note is on the disk, because each sandboxed build is a new process. It is collected like a cache.
        note = self.directory / f"{_digest(name)}.discarded-{_digest(batch)}"
        access = self._access(note)
        async with access.lock:
            if await in_thread(note.exists):
                return
            for entry in await in_thread(lambda: list(self.directory.glob(f"{_digest(name)}-*"))):
                await self._delete_when_unused(entry)
            await in_thread(self.directory.mkdir, mode=0o700, parents=True, exist_ok=True)
            await in_thread(note.mkdir)

    async def _delete_when_unused(self, entry: Path) -> None:
        access = self._access(entry)
        async with access.lock:
            await access.sharers.idle.wait()
            await in_thread(delete_entry, entry, self._scratch)

    def _access(self, entry: Path) -> _Access:
        return self._accesses.setdefault(entry, _Access())


def _digest(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()
