"""The cache of build steps: finds a step's layer by its key, and stores new layers.

    layers/ID/files/       the layer
    layers/ID/record.json  its key, parent, time and boot
    layers/ID/packed.json  the digest of its archive, once it has been packed
    layers/ID/synced       exists once the layer is on the disk
    keys/KEY               a link to the newest layer with that key

No step waits for the disk. A layer is valid during the boot that made it, and after that only if `sync` has marked it.
Layers need no leases, because nothing is collected while a build runs (`Ownership.adding`)."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import asdict, dataclass
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.layers import overlay
from node_agent.images.builds.layers.cache_mounts import CacheMounts
from node_agent.images.builds.layers.snapshot import Layer, Packed, Snapshot
from node_agent.images.builds.layers.staging import FILES, staged
from node_agent.threads import entered, in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.clock import Clock, RandomIds
from pyswarm.host import json_records

_RECORD, _PACKED, _SYNCED = "record.json", "packed.json", "synced"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record:
    key: str
    parent: str
    created: float
    boot_id: str


class LayerCache:
    def __init__(self, directory: Path, scratch: Path, clock: Clock) -> None:
        """`scratch` holds mounts and unfinished layers, on the same file system as `directory`."""
        self.directory = directory
        self.cache_mounts = CacheMounts(directory / "mounts", scratch)
        self._entries = directory / "layers"
        self._keys = directory / "keys"
        self._scratch = scratch
        self._clock = clock
        self._boot_id = Path("/proc/sys/kernel/random/boot_id").read_text()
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
    ) -> Layer:
        """Let `fill` write to an empty upper directory, and store that under `key`. If it raises, nothing is left.

        `created` is the time of a layer that was first made elsewhere."""
        entry = self._entries / RandomIds().new_id()
        async with staged(entry, self._scratch) as upper:
            await fill(upper)
        created = self._clock.now() if created is None else created
        record = _Record(key=key, parent=parent.identity, created=created, boot_id=self._boot_id)
        await in_thread(self._publish, entry, record)
        return _layer(entry, record)

    async def packed(self, layer: Layer) -> Packed | None:
        """Return what `note_packed` has recorded for a layer."""
        return await in_thread(json_records.read, self._entries / layer.id / _PACKED, Packed)

    async def note_packed(self, layer: Layer, packed: Packed) -> None:
        await in_thread((self._entries / layer.id / _PACKED).write_text, json.dumps(asdict(packed)))

    async def record_use(self, request: BuildImage, layers: Iterable[Layer]) -> None:
        """Note the layers, of all stages, that a successful build has made or reused."""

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


def _layer(entry: Path, record: _Record) -> Layer:
    return Layer(
        id=entry.name, key=record.key, parent=record.parent, created=record.created, directory=entry / FILES
    )
