"""The parts of the build cache that builds change: cache mounts, copies of build contexts, and sandboxes."""

import asyncio
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.layers.staging import delete_entry
from node_agent.images.builds.mirrors import Mirrors
from node_agent.images.store.library import Library
from node_agent.threads import in_thread
from node_agent.volumes.disk import usage


class CacheDirectories:
    def __init__(self, library: Library, mirrors: Mirrors, cache_mounts: Path, sandboxes: Path) -> None:
        self._library = library
        self._mirrors = mirrors
        self._cache_mounts = cache_mounts
        self._sandboxes = sandboxes
        self._locks = WeakValueDictionary[Path, asyncio.Lock]()

    def lock(self, directory: Path) -> asyncio.Lock:
        """Return the lock that a build holds while it uses a sandbox."""
        return self._locks.setdefault(directory, asyncio.Lock())

    async def last_used(self) -> dict[Path, float]:
        """Return each directory with the Unix time of its last use."""
        return await asyncio.to_thread(self._scan)

    def _scan(self) -> dict[Path, float]:
        times: dict[Path, float] = {}
        for parent in (self._cache_mounts, self._mirrors.directory, self._sandboxes):
            for path in parent.glob("*"):
                with suppress(FileNotFoundError):
                    times[path] = path.stat().st_mtime
        return times

    async def sizes(self) -> list[int]:
        return [await usage(directory) for directory in await self.last_used()]

    async def remove(self, directory: Path) -> bool:
        """Delete a directory unless a build may be using it, and return whether it was deleted."""
        if directory.parent == self._mirrors.directory:
            return await self._mirrors.remove(directory.name)
        async with self._library.ownership.removing() as idle:
            lock = self.lock(directory)
            if not idle or lock.locked():
                return False
            async with lock:
                await in_thread(delete_entry, directory, self._library.buildah.tmp)
        return True

    async def prune(self, before: float) -> int:
        """Delete the directories that were last used before a Unix time, and return the bytes freed."""
        freed = 0
        for directory, used in (await self.last_used()).items():
            if used < before:
                size = await usage(directory)
                freed += size if await self.remove(directory) else 0
        return freed
