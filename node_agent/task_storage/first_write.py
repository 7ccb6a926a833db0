"""Waits for the first write to an anonymous volume, with inotify."""

import asyncio
from contextlib import closing, suppress
from itertools import chain, islice
from pathlib import Path
from stat import S_ISDIR

from node_agent.storage import confined
from node_agent.threads import in_thread
from node_agent.volumes.store import VolumeStore
from pyswarm.errors import Unavailable
from pyswarm.host import inotify

MAX_DIRECTORIES = 512
"""How many directories of one volume are watched. All of root's processes share the kernel's limit of watches."""
_CHANGES = inotify.MODIFY | inotify.ATTRIB | inotify.CREATE | inotify.DELETE | inotify.MOVED_TO


async def wait(volumes: VolumeStore, name: str) -> None:
    """Return once the volume may have been written to, or at once if inotify is unavailable.

    Writes through a memory mapping, and in directories past `MAX_DIRECTORIES`, go unnoticed."""
    changed = asyncio.Event()
    with suppress(Unavailable), closing(inotify.Inotify()) as watcher:
        await in_thread(_watch_directories, watcher, volumes.data(name), lambda _: changed.set())
        if not await asyncio.to_thread(
            volumes.holds_data, name
        ):  # it may have been written before the watches began
            await changed.wait()


def _watch_directories(watcher: inotify.Inotify, root: Path, changed: inotify.Changed) -> None:
    below = (name for name, status in confined.walk(root) if S_ISDIR(status.st_mode))
    for name in islice(chain([""], below), MAX_DIRECTORIES):
        with confined.pinned(root, f"{name}/.") as directory:
            if directory is not None:
                watcher.add(directory, _CHANGES, changed)
