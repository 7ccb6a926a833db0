"""The data of this node's restore points. Each is a *kept volume*: one whose labels say what it was, and why it is
kept.

The leader lists them and deletes them when they expire. This node only lets them give way when its disk runs short,
which must work without a manager. All methods block."""

import logging
import math
import shutil
from collections import Counter
from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from node_agent.volumes.copies import WRITER, stored_data
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import NotFound
from pyswarm.host import durable, full_disk
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Finding
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.rules.volumes import kept_data
from pyswarm.rules.volumes.kept_data import KeptCause, cause_in, is_of_same_time

log = logging.getLogger(__name__)

MAX_ANONYMOUS = 200
"""The most restore points of anonymous volumes, of which each task and container can leave one."""
SHORT_LIVED = 300.0
"""A crash loop discards a volume at every restart. Those that existed for fewer seconds must not push out older
data."""
RESTORE_TIME = 600.0
"""Seconds for which a restore point stays after it was read, until the restore has committed its copy."""
SPARING_TIME = 60.0
"""Seconds after a sign of a copy's filling in which the managers delete its data, should it be given up."""
REPORT_TIME = 3600.0
GAVE_WAY = Finding(
    check="restore-points",
    text="restore points were deleted before their expiry, because the disk ran short of space",
    remedy="`pyswarm volume backups` lists those that are left, and `pyswarm system df` shows what holds the space",
)


def in_order_of_giving_way(volumes: Sequence[LocalVolume]) -> list[LocalVolume]:
    """Sort the oldest first, but begin with what another node has too, and then with what a crash loop has left."""

    def rank(kept: LocalVolume) -> tuple[bool, bool, float]:
        cause = cause_in(kept.labels)
        is_short_lived = cause == "discarded" and kept.kept_at - kept.created < SHORT_LIVED
        return cause not in kept_data.DUPLICATES, not is_short_lived, kept.kept_at

    return sorted(volumes, key=rank)


def select_last_undos(volumes: Sequence[LocalVolume]) -> list[LocalVolume]:
    """Return the restore points that undo the last removal, and the last change to each volume.

    That change may be what has filled the disk, so they give way only when it is nearly full."""

    def subject(kept: LocalVolume) -> str:
        return "" if cause_in(kept.labels) == "removed" else kept.labels[KEPT_OF]

    undos = [kept for kept in volumes if cause_in(kept.labels) not in ("discarded", *kept_data.DUPLICATES)]
    newest = {subject(kept): kept.kept_at for kept in sorted(undos, key=lambda kept: kept.kept_at)}
    return [
        kept for kept in undos if is_of_same_time(cause_in(kept.labels), kept.kept_at, newest[subject(kept)])
    ]


def _disk_space(path: Path) -> tuple[int, int]:
    usage = shutil.disk_usage(path)
    return usage.used + usage.free, usage.free


class KeptVolumes:
    def __init__(
        self,
        root: Path,
        clock: Clock,
        list_mounted: Callable[[], Collection[str]],
        disk_space: Callable[[Path], tuple[int, int]] = _disk_space,
    ) -> None:
        """`root` is the directory of the node's volumes. `disk_space` returns a disk's size and its free bytes."""
        self._root = root
        self._store = VolumeStore(root)
        self._clock = clock
        self._list_mounted = list_mounted
        self._disk_space = disk_space
        self._readers = Counter[str]()
        self._read_at: dict[str, float] = {}
        self._gave_way_at = -math.inf
        self._spared_until = -math.inf

    @property
    def findings(self) -> tuple[Finding, ...]:
        return (GAVE_WAY,) if self._clock.monotonic() < self._gave_way_at + REPORT_TIME else ()

    def names(self) -> set[str]:
        """Return the names that look like those of kept volumes, without reading any record."""
        return {path.name for path in self._root.glob(f"[!.]*{kept_data.INFIX}*")}

    def list(self) -> Sequence[LocalVolume]:
        return [kept for name in sorted(self.names()) if (kept := self.find(name))]

    def find(self, name: str) -> LocalVolume | None:
        with suppress(NotFound):
            if (volume := self._store.describe(name)).is_kept:
                return replace(volume, kept_at=volume.kept_at or volume.created)
        return None

    def keep(self, name: str, cause: KeptCause) -> None:
        """Turn an unused volume into a restore point, which frees its name."""
        kept = self._new_record(name, cause)
        self.keep_as(name, kept.name, kept.labels, kept.kept_at)

    def keep_overwritten(self, name: str, files: Path) -> LocalVolume:
        """Turn a directory with copies of some of a volume's files into a restore point."""
        kept = self._new_record(name, "overwritten")
        self._store.data(kept.name).parent.mkdir()
        durable.rename(files, self._store.data(kept.name))
        return self._store.create(kept)

    def _new_record(self, name: str, cause: KeptCause) -> LocalVolume:
        volume, now = self._store.describe(name), self._clock.now()
        stack, title = volume.stack or stack_of(volume), self._store.origin(name)
        labels = kept_data.kept_labels(name, cause, stack=stack, title=title)
        new_name = kept_data.kept_name(name, now, RandomIds().new_id())
        return LocalVolume(name=new_name, labels=labels, created=now, kept_at=now)

    def keep_as(self, name: str, new_name: str, labels: Mapping[str, str], at: float) -> None:
        """Like `keep`, as the leader has chosen. On a disk that is too full even for that, the volume gives way."""
        volume = self._store.describe(name)
        kept = LocalVolume(
            name=new_name,
            labels=labels,
            created=volume.created,
            kept_at=at,
            was_anonymous=volume.is_anonymous,
        )
        try:
            self._store.rename(name, kept, keeping=(WRITER,))
        except OSError:
            if not full_disk.is_full(self._root):
                raise
            self._give_way(replace(kept, name=name))
        self.make_room(0)

    @contextmanager
    def reading(self, name: str) -> Generator[None]:
        """Keep a volume from giving way while it is copied. Its own copy may be what makes the disk short."""
        self._readers[name] += 1
        try:
            yield
        finally:
            now = self._clock.monotonic()
            recent = {other: at for other, at in self._read_at.items() if now < at + RESTORE_TIME}
            self._read_at = {**recent, name: now}
            self._readers -= Counter([name])

    def list_dispensable_data(self) -> Sequence[Path]:
        return [self._store.data(kept.name) for kept in self._list_dispensable()]

    def _list_dispensable(self) -> Sequence[LocalVolume]:
        """Return the restore points that may give way, in that order."""
        mounted = self._list_mounted()
        return in_order_of_giving_way([kept for kept in self.list() if not self._is_needed(kept, mounted)])

    def sweep(self) -> None:
        """Apply the limit on anonymous volumes, and let restore points give way if the disk is short."""
        if len(self.names()) > MAX_ANONYMOUS:
            anonymous = [kept for kept in self._list_dispensable() if kept.was_anonymous]
            for kept in anonymous[:-MAX_ANONYMOUS]:
                self._delete(kept)
        self.make_room(0)

    def make_room(self, needed: int) -> None:
        """Delete restore points until `needed` more bytes can be written without leaving the disk short of space."""

        def lacks(margin: Callable[[int], int]) -> bool:
            size, free = self._disk_space(self._root)
            return free - needed < margin(size)

        if not (self.names() and lacks(full_disk.wanted_free)):
            return
        points = in_order_of_giving_way(self.list())
        last_undos = select_last_undos(points)
        others = [kept for kept in points if kept not in last_undos]
        of_copies = [kept for kept in (*others, *last_undos) if self._is_of_copy(kept)]
        for candidates, margin in (
            (others, full_disk.wanted_free),
            (last_undos, full_disk.reserved_for_services),
        ):
            originals = [kept for kept in candidates if kept not in of_copies]
            # A copy can be made again, so even its last undo goes before another stack's restore point.
            first = of_copies if originals else candidates
            for kept in (*first, *(() if self._clock.monotonic() < self._spared_until else originals)):
                # A deletion can take minutes, in which the next restore point may get a reader.
                if lacks(margin) and not self._is_needed(kept, self._list_mounted()):
                    self._give_way(kept)

    def spare_originals(self) -> None:
        """Let only the restore points of copies give way for a while, because a copy is being filled."""
        self._spared_until = self._clock.monotonic() + SPARING_TIME

    def measure_room_for_copy(self) -> int:
        """Return the bytes that can be written before services lack space, or an original's restore point gives way."""
        points, (size, free) = self.list(), self._disk_space(self._root)
        last_undos = select_last_undos(points)
        is_at_stake = any(kept not in last_undos and not self._is_of_copy(kept) for kept in points)
        return free - (full_disk.wanted_free(size) if is_at_stake else full_disk.reserved_for_services(size))

    def _is_of_copy(self, kept: LocalVolume) -> bool:
        live = stored_data(self._root / kept.labels[KEPT_OF])
        return bool(live and live.generation and live.generation.is_in_copy)

    def _is_needed(self, kept: LocalVolume, mounted: Collection[str]) -> bool:
        name = kept.name
        is_read = (
            self._readers[name] or self._clock.monotonic() < self._read_at.get(name, -math.inf) + RESTORE_TIME
        )
        # One that a task has written to is that task's live data.
        return bool(is_read or name in mounted or self._store.is_newer_than_record(name, WRITER))

    def _give_way(self, volume: LocalVolume) -> None:
        self._delete(volume)
        log.warning("deleted %s for good, because the disk is short of space", volume.name)
        if cause_in(volume.labels) not in kept_data.DUPLICATES:
            self._gave_way_at = self._clock.monotonic()

    def _delete(self, volume: LocalVolume) -> None:
        with suppress(NotFound):  # the leader was faster
            self._store.remove(volume.name)
