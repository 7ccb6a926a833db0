"""Copies saved files into a volume that containers may be using. Nothing is deleted. All calls block."""

import hashlib
import os
import posixpath
import stat
from collections.abc import Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from node_agent.storage import confined, mounts
from node_agent.storage.tree_copy import copy_into, copy_tree, overwrite_file
from node_agent.task_storage.inspection import inspect
from node_agent.volumes.point_files.names import JOURNALS, journals_of
from pyswarm.errors import NoSuchFile
from pyswarm.rules.data import engines


class Obstacle(Exception):
    """A name in the volume cannot be put back. `args` has the name, and the rest of a sentence about it."""


@dataclass(frozen=True, slots=True)
class Merge:
    source: Path
    """A private directory like the volume's root, with only the requested files."""
    data: Path
    is_written: bool
    """Whether a container may write to the volume."""
    mounted: Collection[str]
    """The names in the volume that containers mount by themselves."""

    def plan(self, requested: str) -> tuple[Sequence[str], Sequence[str]]:
        """Return the names that the volume lacks, and the files in it that differ. Raises Obstacle."""
        if self.source.is_symlink() or not _exists(self.source, requested):
            raise NoSuchFile(f"the restore point does not contain {requested}")
        if not _is_database_file(self.source, requested):
            for journal in journals_of(requested):  # an ordinary file with such a name
                with _locate(self.source, journal) as path:
                    times = path.parent.stat()
                    confined.remove(path)
                    os.utime(path.parent, ns=(times.st_atime_ns, times.st_mtime_ns))
        changed = list(self._compare())
        for name in changed:
            self._protect_databases(name)
        added = [name for name in changed if not _exists(self.data, name)]
        return added, sorted(set(changed).difference(added))

    def _compare(self) -> Iterator[str]:
        pending = [""]
        for parent in pending:  # the list grows meanwhile
            for child in (self.source / parent).iterdir():
                name = posixpath.join(parent, child.name)
                if not _exists(self.data, name):
                    yield name
                    continue
                with (
                    confined.entry(child) as saved,
                    _locate(self.data, name) as path,
                    confined.entry(path) as current,
                ):
                    if saved.is_dir() != current.is_dir():
                        raise Obstacle(
                            name, "is a directory in only one of the two: rename it in the volume first"
                        )
                    if saved.is_dir():
                        pending.append(name)
                    elif _fingerprint(saved) != _fingerprint(current):
                        yield name

    def _protect_databases(self, name: str) -> None:
        """A database's files are valid only as a whole, and a process that has them open would not notice."""
        for parent in PurePosixPath(name).parents:
            is_server = any(_exists(self.data, str(parent / mark)) for mark in engines.SERVER_FILES)
            is_leveldb = all(_exists(self.data, str(parent / mark)) for mark in ("CURRENT", "LOCK"))
            if is_server or is_leveldb:
                raise Obstacle(name, "is among a database's files: restore the whole volume instead")
        file = next((name.removesuffix(end) for end in (*JOURNALS, "-shm") if name.endswith(end)), name)
        is_database = _is_database_file(self.data, file)
        if is_database and self.is_written:
            raise Obstacle(name, "is part of a database that is in use: stop its service first")
        has_journal = any(_exists(self.data, journal) for journal in journals_of(file))
        is_whole = _is_database_file(self.source, file)
        if (is_database and not is_whole) or (is_whole and has_journal):
            raise Obstacle(
                name, "would not match the database's other files: restore the whole volume instead"
            )

    def save(self, names: Collection[str], directory: Path) -> None:
        """Copy these files of the volume, with their parents, into a new directory."""
        parents = {str(parent) for name in names for parent in PurePosixPath(name).parents}
        directory.mkdir(mode=0o700)
        copy_tree(self.data, directory, only={*names, *parents})
        mounts.sync_filesystem(directory)

    def apply(self, names: Sequence[str]) -> None:
        """Copy everything to temporary names before the first rename, so that a full disk changes nothing."""
        prefix = f".pyswarm-{os.urandom(8).hex()}"
        temporary = {
            name: posixpath.join(posixpath.dirname(name), f"{prefix}-{n}") for n, name in enumerate(names)
        }
        with ExitStack() as cleanup:
            for name in names:
                cleanup.callback(self._remove, temporary[name])
                with confined.entry(self.source / name) as saved, _locate(self.data, temporary[name]) as copy:
                    copy_into(saved, copy.parent, copy.name)
            mounts.sync_filesystem(self.data)
            for name in names:
                with _locate(self.data, temporary[name]) as copy, _locate(self.data, name) as target:
                    if name in self.mounted and _exists(self.data, name):
                        with confined.entry(self.source / name) as saved, confined.entry(target) as current:
                            overwrite_file(saved, current)
                    else:
                        copy.rename(target)
        mounts.sync_filesystem(self.data)

    def _remove(self, name: str) -> None:
        with confined.located(self.data, name) as path:
            if path is not None:
                confined.remove(path)


@contextmanager
def _locate(root: Path, name: str) -> Generator[Path]:
    with confined.located(root, name) as path:
        if path is None:
            raise Obstacle(name, "is in a directory that was just removed: try again")
        yield path


def _exists(root: Path, name: str) -> bool:
    with confined.located(root, name) as path:
        return path is not None and os.path.lexists(path)


def _is_database_file(root: Path, name: str) -> bool:
    with confined.pinned(root, name) as path:
        if path is None or not path.is_file():
            return False
        return posixpath.basename(name) in engines.REDIS.top_files or inspect(path).database is not None


def _fingerprint(path: Path) -> object:
    status, content = path.stat(), None
    if path.is_file():
        with confined.open_regular(path) as file:
            content = hashlib.file_digest(file, "sha256").digest()
    elif stat.S_ISLNK(status.st_mode):
        content = confined.link_target(path)
    return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, content
