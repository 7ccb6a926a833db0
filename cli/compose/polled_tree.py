"""Finds changed files for `compose watch` on a client without inotify, such as macOS."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

PERIOD = 0.5
"""Seconds between two scans."""


class PolledTree:
    """Detects changed files by periodically scanning directories.

    It replaces `watch.Tree` where inotify is not available.
    """

    def __init__(self, roots: Iterable[str]) -> None:
        self._roots = tuple(roots)
        self._seen = self._scan()

    async def batch(self) -> set[str]:
        """Wait until paths have changed, and return them."""
        while True:
            await asyncio.sleep(PERIOD)
            before, self._seen = self._seen, await asyncio.to_thread(self._scan)
            if changed := {path for path, _ in before ^ self._seen}:
                return changed

    def close(self) -> None:
        """Do nothing: no resources are held between scans."""

    def _scan(self) -> set[tuple[str, tuple[int, ...]]]:
        """Return each watched path with its mode, ctime and size, so that comparing two scans reveals what changed.

        For a directory only the mode is included, because its ctime changes whenever an entry is added or removed.
        """
        found: set[tuple[str, tuple[int, ...]]] = set()
        for path in self._paths():
            with contextlib.suppress(OSError):
                status = path.lstat()
                times = () if path.is_dir() else (status.st_ctime_ns, status.st_size)
                found.add((str(path), (status.st_mode, *times)))
        return found

    def _paths(self) -> Iterator[Path]:
        for root in self._roots:
            yield Path(root)
            for directory, folders, files in os.walk(root):
                folders[:] = [name for name in folders if name != ".git"]
                yield from (Path(directory, name) for name in (*folders, *files))
