"""Syncs new layers and image metadata to the disk, which buildah leaves to the kernel's write-back.

Files are synced one by one, because syncing the file system would also wait for everything that tasks have written.
Only for a layer of many files is that wait the shorter one.
"""

import asyncio
import threading
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from itertools import islice
from pathlib import Path

from node_agent.images.store.image_store import complete_layers
from node_agent.storage import mounts
from pyswarm.host import durable
from pyswarm.plumbing.concurrency import run_concurrently, within

MARKER = "pyswarm-synced"
"""A marker file in a layer's directory, next to its content. buildah removes it with the layer."""
_PAUSE = 0.5
"""Seconds between two checks for new layers while buildah runs."""
MANY_FILES = 2_000
"""From this many files on, a layer is synced with its whole file system."""
_copying = threading.Lock()


class StoreSync:
    """Syncs the changes to the image store in one root directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._synced: set[tuple[Path, int, int]] = set()
        self._syncing_layers = threading.Lock()

    def layers(self) -> None:
        """Sync the layers that have not been synced yet. Blocks."""
        with self._syncing_layers:
            for layer_id in complete_layers(self._root):
                layer = self._root / "overlay" / layer_id
                with suppress(FileNotFoundError):  # removed meanwhile
                    if not (layer / MARKER).exists():
                        sync_layer(self._root, layer_id)

    @asynccontextmanager
    async def syncing_layers(self) -> AsyncGenerator[None]:
        """Sync each layer soon after it is complete, while buildah works on the next one in the block.

        An error is raised after the block. The kernel reports a failed write only once, so a later sync would pass."""
        ended = asyncio.Event()

        async def keep_syncing() -> None:
            while not await within(_PAUSE, ended.wait()):
                await asyncio.to_thread(self.layers)

        async with run_concurrently(keep_syncing()) as (syncing,):
            yield
            ended.set()
            await syncing

    def metadata(self) -> None:
        """Sync the changed records of layers, images and working containers. Blocks."""
        overlay = self._root / "overlay"
        paths = [self._root, overlay]
        for layer in overlay.glob("*"):
            paths += (layer, layer / "link", layer / "lower")
        for name in ("overlay-layers", "overlay-images", "overlay-containers"):
            paths += durable.tree(self._root / name)
        versions: set[tuple[Path, int, int]] = set()
        for path in paths:
            with suppress(FileNotFoundError, NotADirectoryError):
                if path.is_dir() or path.is_file():  # on XFS, `overlay` also holds a block device
                    status = path.stat()
                    versions.add((path, status.st_ctime_ns, status.st_size))
        durable.sync_all(path for path, _, _ in versions - self._synced)
        self._synced = versions


def sync_layer(root: Path, layer_id: str) -> None:
    """Sync a layer and mark it as synced. A lost marker only causes a check at the next boot."""
    layer = root / "overlay" / layer_id
    tar_split = root / "overlay-layers" / f"{layer_id}.tar-split.gz"
    files = list(islice(durable.tree(layer / "diff"), MANY_FILES))
    if len(files) < MANY_FILES:
        durable.sync_all((layer / "link", layer / "lower", tar_split, *files))
    else:
        mounts.sync_filesystem(layer)
    (layer / MARKER).touch()


def copy_of(index: Path) -> Path:
    return index.with_name(f"pyswarm-{index.name}")


def copy_indexes(root: Path) -> None:
    """Copy the lists of layers and images, so that damage to one file does not lose every image."""
    for index in (root / "overlay-layers/layers.json", root / "overlay-images/images.json"):
        with _copying, suppress(OSError):  # an empty store, or a full disk
            data, copy = index.read_bytes(), copy_of(index)
            if data and not (copy.exists() and copy.read_bytes() == data):
                durable.write(copy, data)
