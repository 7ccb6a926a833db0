"""The node's trash, which keeps volumes that pyswarm removed automatically rather than on a user's request.

An entry is a volume's whole directory, renamed to `volumes/.trash/<id>`, with `trashed.json` in it. Entries
are deleted when they expire, when the trash exceeds its limits, and when the disk is short of space. All
methods block.
"""

import json
import logging
import os
import re
import secrets
import shutil
import subprocess
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from node_agent.volumes.store import LocalVolume, VolumeStore, check_name, remove_tree
from pyswarm.errors import Conflict, NoSuchObject, NotFound
from pyswarm.host import durable, json_records
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)

MAX_AGE = 7 * 86_400.0
MAX_ENTRIES = 200
MAX_SHARE = 0.2
"""The fraction of the disk that the volume trash may use.

A single trashed volume that exceeds this limit is still kept, unless the disk is short of space or another node had the
same data when the volume was trashed.
"""
MIN_FREE_SHARE = 0.15
"""The disk is short of space when less than this share is free."""
SHORT_LIVED = 300.0
"""A volume that existed for fewer seconds than this is deleted from the trash early. A crash loop produces
such a volume at every restart, and those must not push out older data.
"""
_RECORD = "trashed.json"
_ID = re.compile(r"[0-9a-f]{12}\Z")


@dataclass(frozen=True, slots=True, kw_only=True)
class TrashEntry:
    """One volume in the trash."""

    id: str
    name: str = ""
    """The volume's name; "" for an anonymous volume."""
    origin: str = ""
    """Where an anonymous volume was mounted: `shop_db.1:/var/lib/db`."""
    reason: str = ""
    created: float = 0.0
    trashed: float = 0.0
    redundant: bool = False
    """Whether another node had the same data when the volume was removed."""
    size: int | None = None
    """Bytes on disk; None until measured."""


def eviction_order(entries: Sequence[TrashEntry]) -> list[TrashEntry]:
    """Sort the volumes in the trash into the order in which they should be deleted.

    First come volumes whose data also exists on another node. Next come volumes that existed only briefly, such as
    those from a crash loop. Within each group, and among the rest, the earliest trashed comes first.
    """
    return sorted(
        entries, key=lambda e: (not e.redundant, e.trashed - e.created >= SHORT_LIVED, e.trashed, e.id)
    )


def over_limits(entries: Sequence[TrashEntry], disk_size: int, now: float) -> list[TrashEntry]:
    """Return the entries that are expired or exceed the limits on count and size."""
    evicted = [each for each in entries if now - each.trashed > MAX_AGE]
    kept = eviction_order([each for each in entries if now - each.trashed <= MAX_AGE])
    total = sum(each.size or 0 for each in kept)
    for left, entry in zip(range(len(kept), 0, -1), kept, strict=True):
        too_large = total > disk_size * MAX_SHARE and (left > 1 or entry.redundant)
        if left <= MAX_ENTRIES and not too_large:
            break
        evicted.append(entry)
        total -= entry.size or 0
    return evicted


def _disk_space(path: Path) -> tuple[int, int]:
    usage = shutil.disk_usage(path)
    return usage.used + usage.free, usage.free


class Trash:
    """Keeps removed volumes for a limited time."""

    def __init__(
        self, root: Path, clock: Clock, disk_space: Callable[[Path], tuple[int, int]] = _disk_space
    ) -> None:
        """Create the trash. `root` is the directory of the node's volumes; `disk_space` returns a disk's size
        and its free bytes.
        """
        self._root = root
        self._directory = root / ".trash"
        self._store = VolumeStore(root)
        self._clock = clock
        self._disk_space = disk_space
        self._lock = threading.Lock()
        """Held while an entry is renamed or its record is written."""

    @property
    def empty(self) -> bool:
        return not self._directory.exists()

    def put(self, name: str, reason: str, *, redundant: bool = False) -> None:
        """Move an unused volume to the trash. On a disk too full even for that, the volume is deleted."""
        volume, home = self._store.get(name), self._root / name
        entry = TrashEntry(
            id=secrets.token_hex(6),
            name="" if volume.anonymous else name,
            origin=self._store.origin(name),
            reason=reason,
            created=volume.created,
            trashed=self._clock.now(),
            redundant=redundant,
        )
        try:
            with self._lock:
                _write(home, entry)
                self._directory.mkdir(mode=0o700, exist_ok=True)
                durable.rename(home, self._directory / entry.id)
        except OSError as error:
            log.warning(
                "volume %s cannot be moved to the trash, so it is deleted permanently: %s", name, error
            )
            self._store.remove(name)

    def entries(self) -> list[TrashEntry]:
        """Return all trash entries, newest first. The sizes of new entries are measured."""
        return sorted(map(self._with_size, self._unmeasured()), key=lambda each: (-each.trashed, each.id))

    def restore(self, id: str, name: str) -> None:
        """Restore a trash entry as the named volume `name`.

        Raises NotFound, or Conflict if the node already has that volume.
        """
        home = self._root / check_name(name)
        with self._lock:
            source = self._entry_directory(id)
            if home.exists():
                raise Conflict(f"this node already has a volume {name}: choose another name")
            for part in source.iterdir():
                if part.name not in ("_data", _RECORD):
                    remove_tree(part)
            durable.rename(source, home)
        (home / _RECORD).unlink(missing_ok=True)
        self._store.create(LocalVolume(name=name, created=self._clock.now()))

    def delete(self, id: str) -> None:
        """Delete a trash entry permanently. Raises NotFound."""
        with self._lock:
            renamed = self._directory / f"{id}.deleted"
            durable.rename(self._entry_directory(id), renamed)
        remove_tree(renamed)

    def delete_moved(self, name: str) -> None:
        """Delete the trash entries that hold old copies of a volume, left behind when it was moved to another node.

        Called when the user deletes the volume itself.
        """
        for entry in self._unmeasured():
            if entry.redundant and entry.name == name:
                self._evict(entry, "the volume was removed")

    def sweep(self) -> None:
        """Delete trash entries that exceed the limits on age, count and size, or that must go because the
        disk is short of space.
        """
        for name in self._names():
            if not _ID.match(name):  # an interrupted deletion
                remove_tree(self._directory / name)
        self.make_room(0)
        disk_size, _ = self._disk_space(self._root)
        for entry in over_limits(self.entries(), disk_size, self._clock.now()):
            self._evict(entry, "it is too old, or the trash is too large")
        with self._lock, suppress(OSError):
            self._directory.rmdir()  # succeeds only if it is empty

    def make_room(self, needed: int) -> None:
        """Delete trash entries until `needed` more bytes can be written without leaving the disk short of space."""
        for entry in eviction_order(self._unmeasured()):
            disk_size, free = self._disk_space(self._root)
            if free - needed >= disk_size * MIN_FREE_SHARE:
                return
            self._evict(entry, "the disk is short of space")

    def _evict(self, entry: TrashEntry, reason: str) -> None:
        with suppress(NotFound):  # restored or deleted meanwhile
            self.delete(entry.id)
            log.warning(
                "permanently deleted entry %s (%s) from the volume trash: %s",
                entry.id,
                entry.origin or entry.name,
                reason,
            )

    def _unmeasured(self) -> list[TrashEntry]:
        return [entry for id in self._names() if _ID.match(id) and (entry := self._read(id)) is not None]

    def _names(self) -> list[str]:
        try:
            return [each.name for each in self._directory.iterdir()]
        except FileNotFoundError:
            return []

    def _entry_directory(self, id: str) -> Path:
        if not _ID.match(id) or not (self._directory / id).is_dir():
            raise NoSuchObject("trash entry", id)
        return self._directory / id

    def _read(self, id: str) -> TrashEntry | None:
        """Return a trash entry, or None if it is gone.

        An entry whose record was damaged by a power cut is still returned.
        """
        directory = self._directory / id
        if entry := json_records.read(directory / _RECORD, TrashEntry):
            return replace(entry, id=id)
        with suppress(FileNotFoundError):
            return TrashEntry(id=id, reason="unknown", trashed=directory.stat().st_mtime)
        return None

    def _with_size(self, entry: TrashEntry) -> TrashEntry:
        if entry.size is not None:
            return entry
        directory = self._directory / entry.id
        command = ("du", "--summarize", "--one-file-system", "--block-size=1", os.fspath(directory))
        output = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).stdout
        entry = replace(entry, size=int(output.partition(b"\t")[0] or 0))
        with self._lock, suppress(OSError):  # gone, or a full disk: it is measured again
            _write(directory, entry)
        return entry


def _write(directory: Path, entry: TrashEntry) -> None:
    durable.write(directory / _RECORD, json.dumps(asdict(entry)).encode())
