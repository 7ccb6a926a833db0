"""Records the files that an image has put into a volume, and replaces them while nobody has changed any. Blocking.

Containers keep the volume mounted, so its directories stay, and each file is replaced by one rename."""

import errno
import fcntl
import hashlib
import json
import os
import posixpath
import signal
import stat
from collections.abc import Callable, Collection, Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from operator import attrgetter
from pathlib import Path

from node_agent.storage import confined, mounts
from node_agent.volumes.store import copy_durably, remove_tree
from pyswarm.host import durable, json_records

_identify = attrgetter("st_ino", "st_mode", "st_uid", "st_gid", "st_size", "st_mtime_ns")
_outline = attrgetter("st_mode", "st_size", "st_mtime_ns")


class VolumeWritten(Exception):
    """The volume may hold something that no image has put there. The argument names the evidence."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record:
    inode: int
    """That of the data directory. A move or a restore brings another one."""
    entries: Mapping[str, tuple[str | None, ...]]
    """The fingerprints that each name may have: one, or during a refill the old and the new one. None is absence."""
    change_times: Mapping[str, int]
    """Each name's ctime, which no program can set. Empty during a refill, whose renames change them."""


class ImageFiles:
    """The files of one volume. Methods raise VolumeWritten or OSError, and must not run concurrently."""

    def __init__(self, data: Path, mount_points: Collection[str]) -> None:
        """`mount_points` are the names that containers mount or mount over, and the directories that lead to them."""
        self._data = data
        self._mount_points = mount_points
        self._record = data.with_name("image-files.json")
        self._staged = data.with_name("refill")

    def record_fill(self, source: Path) -> None:
        """Record that the volume has exactly the files of the directory `source`."""
        self._settle(_describe(source))

    def has_record(self) -> bool:
        """Return whether there is a record of this very directory, which a move or a restore replaces."""
        record = json_records.read(self._record, _Record)
        return record is not None and record.inode == self._data.stat().st_ino

    def resembles(self, source: Path) -> bool:
        """Return whether the volume has the names, sizes and times of `source`. It stops at the first difference."""
        count = 0
        for name, status in confined.walk(self._data):
            if not _has_name(source, name):
                if self._is_mount_point(name, status):
                    continue
                return False
            with _located(source, name) as path:
                if not stat.S_ISDIR(status.st_mode) and _outline(path.lstat()) != _outline(status):
                    return False
            count += 1
        return count == sum(1 for _ in confined.walk(source))

    def refill(self, source: Path, other_versions: Collection[Path], on_change: Callable[[], None]) -> None:
        """Replace the files with those of `source`, but remove none that one of the `other_versions` has.

        Calls `on_change` before the first change. Raises BlockingIOError if a file is open for writing."""
        remove_tree(self._staged)  # left by a power cut
        if (record := json_records.read(self._record, _Record)) is None:
            raise VolumeWritten(self._record.name)
        self._check_times(record)  # before the copy, so that a database's start costs next to nothing
        try:
            self._staged.mkdir(0o700)
            copy_durably(source, self._staged)
            new, old = _describe(self._staged), self._check_content(record)
            self._check_times(record)
            # Replacing or removing a name would cut off its mount in a running container.
            new |= {name: old[name] for name in self._mount_points if _is_displaced(name, old, new)}
            new |= _find_kept(old, new, other_versions)
            on_change()
            entries = {name: _list_states(old.get(name), new.get(name)) for name in old | new}
            self._write(_Record(inode=record.inode, entries=entries, change_times={}))
            self._apply(old, new)
            self._settle(new)
        finally:
            remove_tree(self._staged)

    def _write(self, record: _Record) -> None:
        durable.write(self._record, json.dumps(asdict(record)).encode())

    def _settle(self, expected: Mapping[str, str]) -> None:
        """Record the volume as unwritten, if it has exactly the `expected` fingerprints."""
        record = _Record(
            inode=self._data.stat().st_ino,
            entries={name: (fingerprint,) for name, fingerprint in expected.items()},
            # The times come first: an earlier write then shows in the content, and a later one in the times.
            change_times={name: status.st_ctime_ns for name, status in self._walk_known(expected)},
        )
        self._check_content(record, refuse_writers=False)
        self._write(record)

    def _walk_known(self, known: Collection[str]) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the volume's names, up to the first that is neither `known` nor an empty mount point."""
        for name, status in _walk(self._data):
            if name not in known and not self._is_mount_point(name, status):
                raise VolumeWritten(name)
            yield name, status

    def _is_mount_point(self, name: str, status: os.stat_result) -> bool:
        return name in self._mount_points and (stat.S_ISDIR(status.st_mode) or not status.st_size)

    def _check_times(self, record: _Record) -> None:
        if self._data.stat().st_ino != record.inode:
            raise VolumeWritten(".")
        for name, status in self._walk_known(record.entries):
            # The OCI runtime changes a directory's times when it creates a mount point.
            may_differ = name in self._mount_points and stat.S_ISDIR(status.st_mode)
            if not may_differ and record.change_times.get(name, status.st_ctime_ns) != status.st_ctime_ns:
                raise VolumeWritten(name)

    def _check_content(self, record: _Record, *, refuse_writers: bool = True) -> dict[str, str]:
        """Return the volume's fingerprints, if the record allows them. Times miss a write within the same tick."""
        present: dict[str, str] = {}
        for name, _ in self._walk_known(record.entries):
            with _located(self._data, name) as path, confined.entry(path) as entry:
                with _leased(entry if refuse_writers else None):
                    present[name] = _fingerprint(entry)
        for name, allowed in record.entries.items():
            if present.get(name) not in allowed:
                raise VolumeWritten(name)
        return present

    def _apply(self, old: Mapping[str, str], new: Mapping[str, str]) -> None:
        changed = sorted(name for name in {*old, *new} if old.get(name) != new.get(name))
        removed = {name for name in changed if name in old and None in _list_states(old[name], new.get(name))}
        for name in sorted(removed, reverse=True):
            with _located(self._data, name) as path:
                if _is_directory(old[name]):
                    path.rmdir()  # fails if a container has created something in it
                else:
                    _replace_file(path, old[name], self._staged / os.urandom(16).hex(), name)
        staying = old.keys() - removed
        for name in changed:
            if name not in new or (posixpath.dirname(name) or ".") not in staying:
                continue  # a new directory brings its content along
            with _located(self._data, name) as path, _located(self._staged, name) as staged:
                if name not in staying:
                    mounts.rename_without_replacing(staged, path)
                elif _is_directory(old[name]):
                    _update_directory(path, old[name], staged.lstat(), name)
                else:
                    _replace_file(path, old[name], staged, name)
        durable.sync_each(partial(confined.sync, self._data), (n for n in staying if _is_directory(old[n])))


def _find_kept(
    old: Mapping[str, str], new: Mapping[str, str], other_versions: Collection[Path]
) -> dict[str, str]:
    """Return the entries that the new image lacks, and that another version's pages may still name."""
    kept: dict[str, str] = {}
    for name in sorted(old.keys() - new.keys()):
        parent, base = posixpath.split(name)
        has_parent = _is_directory(kept.get(parent) or new.get(parent or ".", ""))
        # No page names a hidden file. Rails would choose among two `.sprockets-manifest-*` files as it starts.
        if has_parent and not base.startswith(".") and any(_has_name(root, name) for root in other_versions):
            kept[name] = old[name]
    return kept


def _has_name(root: Path, name: str) -> bool:
    with confined.located(root, name) as path:
        return path is not None and os.path.lexists(path)


def _replace_file(path: Path, fingerprint: str, staged: Path, name: str) -> None:
    """Swap a file that still has its `fingerprint` with `staged`, or move it there if `staged` does not exist."""
    move = mounts.exchange if os.path.lexists(staged) else mounts.rename_without_replacing
    with confined.entry(path) as entry, _leased(entry) as lease:
        before = _identify(entry.stat())
        if _fingerprint(entry) != fingerprint:
            raise VolumeWritten(name)
        move(path, staged)
        has_writer = lease is not None and fcntl.fcntl(lease, fcntl.F_GETLEASE) != fcntl.F_RDLCK
        if has_writer or _identify(staged.lstat()) != before:
            move(staged, path)  # the writer waits for the lease, and then gets its file in the volume
            raise VolumeWritten(name)


def _update_directory(path: Path, fingerprint: str, wanted: os.stat_result, name: str) -> None:
    with confined.entry(path) as entry:
        if _fingerprint(entry) != fingerprint:
            raise VolumeWritten(name)
        confined.set_owner_and_mode(entry, wanted.st_uid, wanted.st_gid, wanted.st_mode)


@contextmanager
def _leased(entry: Path | None) -> Generator[int | None]:
    """Make writers of a pinned regular file wait, and yield the lease's descriptor. See F_SETLEASE in fcntl(2).

    Raises BlockingIOError if the file is open or mapped for writing: later writes would go to a deleted file."""
    if entry is None or not entry.is_file():
        yield None
        return
    with confined.open_regular(entry) as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # the default, SIGIO, would end the agent
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        yield file.fileno()


@contextmanager
def _located(root: Path, name: str) -> Generator[Path]:
    """Locate a name for the block. A name that has come or gone meanwhile is a container's change."""
    with confined.located(root, name) as path:
        if path is None:
            raise VolumeWritten(name)
        try:
            yield root if name == "." else path
        except OSError as error:
            if error.errno in (*confined.REPLACED, errno.EEXIST, errno.ENOTEMPTY):
                raise VolumeWritten(name) from error
            raise


def _walk(root: Path) -> Iterator[tuple[str, os.stat_result]]:
    yield ".", root.stat()
    yield from confined.walk(root)


def _describe(root: Path) -> dict[str, str]:
    """Return the fingerprint of each name in a tree that nothing changes."""
    fingerprints = {".": _fingerprint(root)}
    for name, _ in confined.walk(root):
        with _located(root, name) as path, confined.entry(path) as entry:
            fingerprints[name] = _fingerprint(entry)
    return fingerprints


def _fingerprint(entry: Path) -> str:
    """Return a text that is the same for a pinned path and its copy. It starts with the mode, as in `ls -l`."""
    status, content = entry.stat(), ""
    text = f"{stat.filemode(status.st_mode)} {status.st_uid}:{status.st_gid}"
    if stat.S_ISDIR(status.st_mode):
        return text
    if stat.S_ISLNK(status.st_mode):
        content = confined.link_target(entry)
    elif stat.S_ISREG(status.st_mode):
        with confined.open_regular(entry) as file:
            content = hashlib.file_digest(file, "sha256").hexdigest()
    return f"{text} {status.st_mtime_ns} {content}"


def _is_directory(fingerprint: str) -> bool:
    return fingerprint.startswith("d")


def _is_displaced(name: str, old: Mapping[str, str], new: Mapping[str, str]) -> bool:
    return name in old and not (_is_directory(old[name]) and _is_directory(new.get(name, "")))


def _list_states(old: str | None, new: str | None) -> tuple[str | None, ...]:
    """Return what a name may be during a refill. Between a file and a directory, it is absent."""
    return (old, None, new) if old and new and _is_directory(old) != _is_directory(new) else (old, new)
