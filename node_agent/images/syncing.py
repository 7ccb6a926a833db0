"""Syncs new layers and image metadata to the disk, which buildah leaves to the kernel's write-back.

Files are synced one by one, because syncing the file system would also wait for everything that tasks have written.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from pathlib import Path

from node_agent.images.store import complete_layers
from pyswarm.clock import SystemClock
from pyswarm.host import durable

_SYNCED = "pyswarm-synced"
"""A marker file in a layer's directory, next to its content. buildah removes it with the layer."""
_WRITTEN_BACK = 24 * 3600.0
"""The age in seconds at which a layer without a marker, stored by an earlier release, counts as synced."""
_THREADS = 16
"""Concurrent syncs share a commit of the file system's journal."""
_BATCH = 1024


class StoreSync:
    """Syncs the changes to the image store in one root directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._synced: set[tuple[Path, int, int]] = set()

    def layers(self) -> None:
        """Sync the content of the layers that have not been synced yet. Blocks."""
        oldest = SystemClock().now() - _WRITTEN_BACK
        for layer_id in complete_layers(self._root):
            layer = self._root / "overlay" / layer_id
            with suppress(FileNotFoundError):  # removed meanwhile
                if not (layer / _SYNCED).exists() and layer.stat().st_mtime > oldest:
                    _sync_all(_tree(layer / "diff"))
                    (layer / _SYNCED).touch()

    def metadata(self) -> None:
        """Sync the changed records of layers, images and working containers. Blocks."""
        overlay = self._root / "overlay"
        paths = [self._root, overlay]
        for layer in overlay.glob("*"):
            paths += (layer, layer / "link", layer / "lower")
        for name in ("overlay-layers", "overlay-images", "overlay-containers"):
            paths += _tree(self._root / name)
        versions: set[tuple[Path, int, int]] = set()
        for path in paths:
            with suppress(FileNotFoundError, NotADirectoryError):
                if path.is_dir() or path.is_file():  # on XFS, `overlay` also holds a block device
                    status = path.stat()
                    versions.add((path, status.st_ctime_ns, status.st_size))
        _sync_all(path for path, _, _ in versions - self._synced)
        self._synced = versions


def _tree(root: Path) -> Iterator[Path]:
    """Yield the directories and regular files of a tree. Links, devices and pipes are synced with their directory."""
    pending = [root]
    while pending:
        yield (directory := pending.pop())
        with suppress(FileNotFoundError), os.scandir(directory) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(Path(entry.path))
                elif entry.is_file(follow_symlinks=False):
                    yield Path(entry.path)


def _sync_all(paths: Iterable[Path]) -> None:
    remaining = iter(paths)
    with ThreadPoolExecutor(_THREADS, "image-sync") as threads:
        while batch := list(islice(remaining, _BATCH)):
            list(threads.map(_sync, batch))


def _sync(path: Path) -> None:
    with suppress(FileNotFoundError):
        durable.sync(path)
