"""Decides whether a path lacks its disk, and what the node remembers about the path. Does no I/O."""

from dataclasses import dataclass, replace
from pathlib import PurePath

from pyswarm.status.codes import DiskProblem


@dataclass(frozen=True, slots=True, kw_only=True)
class FileSystem:
    """Identifies a mounted file system across boots, which neither a device number nor statfs(2)'s `f_fsid` does."""

    mount_point: str
    type: str
    name: str | None = None
    """Its UUID, or the name of a share or dataset; None if that is unknown."""

    def is_same(self, other: FileSystem | None) -> bool:
        if other is None or (self.mount_point, self.type) != (other.mount_point, other.type):
            return False
        return None in (self.name, other.name) or self.name == other.name


@dataclass(frozen=True, slots=True, kw_only=True)
class PathState:
    """What is at a path now."""

    file_system: FileSystem
    has_content: bool
    has_database: bool = False
    is_directory: bool = False
    unmounted_entry: str | None = None
    """The mount point of an fstab entry that should hold the path, and is not mounted."""
    is_tracked: bool = True
    """False if no disk can go missing here: the files are in memory, or vanish together with the record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PathRecord:
    """What the node remembers about a path."""

    file_system: FileSystem | None = None
    """Where the path's data is, or where a task may be writing the first data."""
    had_data: bool = False
    had_database: bool = False
    was_directory: bool = False
    waived_entry: str | None = None
    """The `unmounted_entry` that a user has decided to do without."""


@dataclass(frozen=True, slots=True)
class MissingDisk:
    mount_point: str
    problem: DiskProblem


def find_missing_disk(state: PathState, record: PathRecord) -> MissingDisk | None:
    """Return the disk that a task must wait for before it mounts the path."""
    # Files below an unmounted entry prove nothing: they are an old copy, or come from an earlier start without it.
    if state.unmounted_entry and state.unmounted_entry != record.waived_entry:
        return MissingDisk(state.unmounted_entry, DiskProblem.NOT_MOUNTED)
    last, current = record.file_system, state.file_system
    # Where a database was, a stray file does not show that the user has moved the data here.
    was_moved = state.has_database if record.had_database else state.has_content
    if last is None or was_moved or current.is_same(last):
        return None
    if PurePath(last.mount_point) in PurePath(current.mount_point).parents:
        # A new mount covers the path. That hides nothing unless there was data.
        return MissingDisk(current.mount_point, DiskProblem.COVERED) if record.had_data else None
    return MissingDisk(last.mount_point, DiskProblem.GONE)


def record_start(state: PathState, record: PathRecord) -> PathRecord:
    """Return the record for a task's start. It names the file system even of an empty path, because the power may
    fail before the node sees the first write."""
    waived_entry = record.waived_entry if state.unmounted_entry else None
    if not state.is_tracked:
        return PathRecord(waived_entry=waived_entry)
    return PathRecord(
        file_system=state.file_system,
        had_data=state.has_content or (record.had_data and state.file_system.is_same(record.file_system)),
        had_database=state.has_database,
        was_directory=state.is_directory,
        waived_entry=waived_entry,
    )


def record_run(state: PathState, record: PathRecord) -> PathRecord:
    """Return the record after a look at the path of a task that has started."""
    if record.file_system is not None and not state.file_system.is_same(record.file_system):
        return record  # the container still has the file system on which it started
    return record_start(state, record)


def record_end(state: PathState, record: PathRecord) -> PathRecord:
    """Return the record after a task's end. A path that has stayed empty is not tied to its file system."""
    record = record_run(state, record)
    is_unused = not record.had_data and state.file_system.is_same(record.file_system)
    return replace(record, file_system=None) if is_unused else record


def record_waiver(state: PathState) -> PathRecord:
    """Return the record after a user has said that the path is meant to be as it is."""
    return PathRecord(waived_entry=state.unmounted_entry)
