"""The build cache outside the image store: cache mounts, copies of build contexts, and sandboxes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.mirrors import Mirrors
from node_agent.images.store.library import Library
from node_agent.volumes.disk import usage
from node_agent.volumes.store import remove_tree
from pyswarm.concurrency import unbroken

CACHE_MOUNTS = "buildah-cache*"
"""Where buildah keeps cache mounts in its temporary directory. Newer versions append the user's id."""


class CacheDirectories:
    def __init__(self, library: Library, mirrors: Mirrors, sandboxes: Path) -> None:
        self._library = library
        self._mirrors = mirrors
        self._sandboxes = sandboxes
        self._locks = WeakValueDictionary[Path, asyncio.Lock]()

    def lock(self, directory: Path) -> asyncio.Lock:
        """Return the lock that a build holds while it uses a sandbox."""
        return self._locks.setdefault(directory, asyncio.Lock())

    async def last_used(self) -> dict[Path, float]:
        """Return each directory with the Unix time of its last use. Any build counts as a use of the cache mounts."""
        last_build = max(self._library.cache_use.last_used().values(), default=0.0)
        return await asyncio.to_thread(self._scan, last_build)

    def _scan(self, last_build: float) -> dict[Path, float]:
        mounts = [*self._library.buildah.tmp.glob(CACHE_MOUNTS)]
        times: dict[Path, float] = {}
        for path in (*mounts, *self._mirrors.directory.glob("*"), *self._sandboxes.glob("*")):
            with suppress(FileNotFoundError):
                times[path] = max(path.stat().st_mtime, last_build if path in mounts else 0.0)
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
                await unbroken(asyncio.to_thread(self._delete, directory))
        return True

    def _delete(self, directory: Path) -> None:
        """Move the directory away first, so that a crash cannot leave half a cache for builds to use."""
        self._library.buildah.tmp.mkdir(mode=0o700, exist_ok=True)
        with suppress(OSError):
            directory = directory.rename(self._library.buildah.tmp / f"deleted-{directory.name}")
        remove_tree(directory)

    async def prune(self, before: float) -> int:
        """Delete the directories that were last used before a Unix time, and return the bytes freed."""
        freed = 0
        for directory, used in (await self.last_used()).items():
            if used < before:
                size = await usage(directory)
                freed += size if await self.remove(directory) else 0
        return freed
