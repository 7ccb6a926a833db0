"""The cache of build steps: finds a step's layer by its key, and stores new layers.

    layers/ID/files/       the layer
    layers/ID/record.json  its key, parent, time, boot and batch
    layers/ID/packed.json  the digest of its archive, once it has been packed
    layers/ID/size.json    its bytes on the disk, once they have been measured
    layers/ID/synced       exists once the layer is on the disk
    keys/KEY               a link to the newest layer with that key
    use.json               the layers that recent builds used
    mounts/                the cache mounts

No step waits for the disk. A layer is valid during the boot that made it, and after that only if `sync` has marked it.
Layers need no leases, because nothing is collected while a build runs (`Ownership.adding`)."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import asdict, dataclass
from itertools import chain
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.layers import overlay
from node_agent.images.builds.layers.cache_mounts import CacheMounts
from node_agent.images.builds.layers.snapshot import Layer, Packed, Snapshot
from node_agent.images.builds.layers.staging import FILES, staged
from node_agent.images.store.cache_use import CacheUse
from node_agent.images.store.syncing import MANY_FILES
from node_agent.storage import mounts
from node_agent.threads import entered, in_thread
from node_agent.volumes.disk import usage
from node_agent.volumes.store import remove_tree
from pyswarm.api.node_commands import BuildImage
from pyswarm.host import durable, json_records
from pyswarm.host.boot import boot_id
from pyswarm.plumbing.clock import Clock, RandomIds

_RECORD, _PACKED, _SIZE, _SYNCED = "record.json", "packed.json", "size.json", "synced"
_PATH_MAX = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record:
    key: str
    parent: str
    created: float
    boot_id: str
    batch: str | None


class LayerCache:
    def __init__(self, directory: Path, scratch: Path, clock: Clock) -> None:
        """`scratch` holds mounts and unfinished layers, on the same file system as `directory`."""
        self.directory = directory
        self.cache_mounts = CacheMounts(directory / "mounts", scratch)
        self.use = CacheUse(directory / "use.json", self.ids, clock)
        self.grown = asyncio.Event()
        """Set if a layer was created since the last `sync` began."""
        self._entries = directory / "layers"
        self._keys = directory / "keys"
        self._scratch = scratch
        self._clock = clock
        self._boot_id = boot_id()
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    def mounted(self, snapshot: Snapshot, upper: Path | None = None) -> AbstractAsyncContextManager[Path]:
        """Mount a snapshot and yield its root. Changes go to `upper`; without it, the mount is read-only."""
        return entered(lambda: overlay.mounted(snapshot, upper, self._scratch))

    def lock(self, key: str) -> asyncio.Lock:
        """Return the lock to hold around `find` and `create`, so that concurrent builds run a common step once."""
        return self._locks.setdefault(key, asyncio.Lock())

    async def find(self, key: str) -> Layer | None:
        """Return the newest layer for a key, which is a digest."""
        return await in_thread(self._find, key)

    async def create(
        self,
        key: str,
        parent: Snapshot,
        fill: Callable[[Path], Awaitable[object]],
        *,
        created: float | None = None,
        batch: str | None = None,
    ) -> Layer:
        """Let `fill` write to an empty upper directory, and store that under `key`. If it raises, nothing is left.

        `created` is the time of a layer that was first made elsewhere."""
        entry = self._entries / RandomIds().new_id()
        async with staged(entry, self._scratch) as upper:
            await fill(upper)
        created = self._clock.now() if created is None else created
        record = _Record(key=key, parent=parent.identity, created=created, boot_id=self._boot_id, batch=batch)
        await in_thread(self._publish, entry, record)
        self.grown.set()
        return _layer(entry, record)

    async def packed(self, layer: Layer) -> Packed | None:
        """Return what `note_packed` has recorded for a layer."""
        return await in_thread(json_records.read, self._entries / layer.id / _PACKED, Packed)

    async def note_packed(self, layer: Layer, packed: Packed) -> None:
        await in_thread((self._entries / layer.id / _PACKED).write_text, json.dumps(asdict(packed)))

    async def record_use(self, request: BuildImage, layers: Iterable[Layer]) -> None:
        """Note the layers, of all stages, that a successful build has made or reused."""
        if ids := [layer.id for layer in layers]:
            await self.use.record(request, ids)

    async def ids(self) -> set[str]:
        """Return the ids of all entries, including replaced and damaged ones."""
        return await in_thread(lambda: {entry.name for entry in self._entries.glob("*")})

    async def layers(self) -> list[Layer]:
        """Return the layers that `find` can return."""
        return await in_thread(self._list)

    async def size(self, layer_id: str) -> int:
        """Return the bytes that an entry takes on the disk."""
        note = self._entries / layer_id / _SIZE
        if (size := await in_thread(json_records.read, note, int)) is None:
            size = await usage(note.parent)
            with suppress(OSError):  # the disk is full, or the entry was removed meanwhile
                await in_thread(note.write_text, str(size))
        return size

    async def sync(self) -> None:
        """Write the new layers to the disk, so that they stay valid after a reboot."""
        self.grown.clear()
        await in_thread(self._sync)

    async def remove(self, ids: Collection[str]) -> None:
        """Delete entries. No build may be running."""
        if ids:
            await in_thread(self._remove, [self._entries / id for id in ids])

    def _publish(self, entry: Path, record: _Record) -> None:
        (entry / _RECORD).write_text(json.dumps(asdict(record)))
        self._keys.mkdir(mode=0o700, exist_ok=True)
        link = entry / "link"
        link.symlink_to(Path("..", self._entries.name, entry.name))
        link.replace(self._keys / record.key)

    def _find(self, key: str) -> Layer | None:
        try:
            entry = self._entries / (self._keys / key).readlink().name
        except OSError:
            return None
        record = json_records.read(entry / _RECORD, _Record)
        if record is None or not (record.boot_id == self._boot_id or (entry / _SYNCED).exists()):
            return None
        return _layer(entry, record)

    def _list(self) -> list[Layer]:
        return [layer for link in self._keys.glob("*") if (layer := self._find(link.name))]

    def _sync(self) -> None:
        valid = (self._entries / layer.id for layer in self._list())
        if not (entries := [entry for entry in valid if not (entry / _SYNCED).exists()]):
            return
        try:
            if (files := _list_few_files(entries)) is None:
                mounts.sync_filesystem(self.directory)
            else:
                durable.sync_all(files)
        except OSError:
            _invalidate(entries)  # the kernel reports a failed write only once, so the next sync would pass
            raise
        for entry in entries:
            with suppress(FileNotFoundError):  # removed meanwhile
                (entry / _SYNCED).touch()
        durable.sync_all((*entries, self._entries, self._keys, self.directory))

    def _remove(self, entries: Sequence[Path]) -> None:
        _invalidate(entries)  # first, so that a crash cannot leave half a layer for builds to use
        for entry in entries:
            remove_tree(entry)
        for link in self._keys.glob("*"):
            if not link.exists():
                link.unlink()


def _invalidate(entries: Sequence[Path]) -> None:
    for entry in entries:
        (entry / _RECORD).unlink(missing_ok=True)
    durable.sync_all(entries)


def _list_few_files(entries: Sequence[Path]) -> list[Path] | None:
    """Return the paths in the entries, or None if they are too many or too long to be synced one by one."""
    files: list[Path] = []
    for path in chain.from_iterable(map(durable.tree, entries)):
        if len(files) == MANY_FILES or len(bytes(path)) >= _PATH_MAX:
            return None
        files.append(path)
    return files


def _layer(entry: Path, record: _Record) -> Layer:
    return Layer(
        id=entry.name,
        key=record.key,
        parent=record.parent,
        created=record.created,
        directory=entry / FILES,
        batch=record.batch,
    )
