"""The agent's real code for removals and restore points, over volumes that are rows in memory."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.store import LocalVolume
from node_agent.volumes.uses import VolumeUses
from pyswarm.errors import NoSuchObject
from pyswarm.objects import Generation
from pyswarm.rules.volumes.kept_data import INFIX
from tests.sim.clock import VirtualClock
from tests.sim.stacks.ledger import Rows

DISK_SIZE = 10**12


class MemoryStore:
    """Stands in for `VolumeStore`, and for the marks that lie beside each volume's data."""

    def __init__(self, disk: dict[str, Rows], on_delete: Callable[[str, Rows], None]) -> None:
        self._disk, self._on_delete = disk, on_delete
        self.records: dict[str, LocalVolume] = {}
        self.generations: dict[str, Generation | None] = {}
        self.replicas: dict[str, float] = {}
        """The time of each volume that is a replica, and that no task has written to."""
        self.origins: dict[str, str] = {}
        self.written: set[str] = set()

    def create(self, volume: LocalVolume) -> LocalVolume:
        self._disk.setdefault(volume.name, ())
        return self.records.setdefault(volume.name, volume)

    def describe(self, name: str) -> LocalVolume:
        if name not in self.records:
            raise NoSuchObject("volume", name)
        return self.records[name]

    def list(self) -> Sequence[LocalVolume]:
        return [self.records[name] for name in sorted(self.records)]

    def data(self, name: str) -> Path:
        """Return a directory that exists."""
        return Path()

    def holds_data(self, name: str) -> bool:
        return bool(self._disk[name])

    def needs_filling(self, name: str) -> bool:
        return not self._disk[name]

    def origin(self, name: str) -> str:
        return self.origins.get(name, "")

    def is_newer_than_record(self, name: str, mark: str) -> bool:
        return name in self.written

    def keep_if_written(self, name: str) -> None:
        self.records[name] = replace(self.records[name], anonymous=False, task_id="")

    def rename(self, name: str, renamed: LocalVolume, keeping: object) -> None:
        self._disk[renamed.name], self.records[renamed.name] = self._take(name), renamed

    def remove(self, name: str) -> None:
        self._on_delete(name, self._take(name))

    def _take(self, name: str) -> Rows:
        self.describe(name)
        for marks in self.records, self.generations, self.replicas, self.origins:
            marks.pop(name, None)
        self.written.discard(name)
        return self._disk.pop(name)


class MemoryKeptVolumes(KeptVolumes):
    def __init__(self, store: MemoryStore, list_mounted: Callable[[], Collection[str]]) -> None:
        super().__init__(Path(), VirtualClock(), list_mounted, self._measure)
        self._store = store
        self._room: int | None = None

    def names(self) -> set[str]:
        return {name for name in self._store.records if INFIX in name}

    def _measure(self, root: Path) -> tuple[int, int]:
        is_full = self._room is not None and len(self.names()) > self._room
        return DISK_SIZE, 0 if is_full else DISK_SIZE

    def run_short(self, room: int) -> None:
        """For a moment, the disk has room for only this many restore points."""
        self._room = room
        self.sweep()
        self._room = None


class MemoryVolumeUses(VolumeUses):
    def __init__(self, store: MemoryStore, is_mounted: Callable[[str], bool]) -> None:
        self._volumes, self._is_mounted = store, is_mounted
        self.kept = MemoryKeptVolumes(store, lambda: set(filter(is_mounted, store.records)))

    def users_of(self, name: str) -> Sequence[str]:
        return ["a task"] * self._is_mounted(name)

    def _is_removed_data(self, name: str, volume_id: str, removed_at: float) -> bool:
        volume, generation = self._volumes.describe(name), self._volumes.generations.get(name)
        return volume.is_kept or (
            generation.volume_id == volume_id if generation else volume.created <= removed_at
        )
