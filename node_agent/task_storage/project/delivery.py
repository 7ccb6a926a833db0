"""Writes a bundle into a volume, by comparing three versions of each name: delivered, shipped and on disk.

Only names whose shipped version differs from the delivered one are looked at. The record lists both versions before the
first change, so any bundle can follow an interrupted delivery. All calls block."""

import errno
import os
import posixpath
import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

from node_agent.bundles.cache import UnpackedBundle
from node_agent.storage import confined, mounts
from node_agent.task_storage.project import record, tree
from node_agent.task_storage.project.record import ABSENT, Summary, Version
from pyswarm.rules.bundles.bundle_format import Entry

_MAX_FSYNCS = 100
"""Above this many entries, one sync of the file system is used instead of a sync for each."""
_MAX_STEM = 230
"""How many bytes of a file name leave room for a suffix."""


class Delivery:
    """The changes that one bundle makes to the volume whose data is at `root`."""

    def __init__(self, root: Path, bundle: UnpackedBundle, summary: Summary) -> None:
        self._root = root
        self._source = bundle.root
        self._summary = summary
        self._delivered = record.read_delivered(root)
        self._shipped = {entry.name: entry for entry in bundle.entries if record.is_content(entry.name)}
        changed = (
            name for name, entry in self._shipped.items() if self._delivered.get(name) != [_version(entry)]
        )
        # Parents are included, because a container may have removed or replaced them.
        names = {parent for name in changed for parent in tree.lineage(name)}
        self._changed = [self._shipped[name] for name in sorted(names)]
        self._removed = sorted(self._delivered.keys() - self._shipped.keys(), reverse=True)

    def conflicts(self) -> Iterator[str]:
        """Yield the names that both the bundle and a container have changed. Writes nothing."""
        for entry in self._changed:
            with confined.located(self._root, entry.name) as path:
                current = tree.fingerprint(path)
            if self._needs_content(entry, current) and not self._is_disposable(entry.name, current):
                yield entry.name

    def apply(self, policy: Callable[[str], str]) -> list[str]:
        """Make the changes. `policy` gives a name's `on_conflict`. Returns the conflicts that it did not settle."""
        with record.directory(self._root) as home:
            confined.remove(home / "staging")
            (home / "staging").mkdir(0o700)
            try:
                with confined.path_in_root(home, "staging", directory=True, symlinks=False) as staging:
                    return self._apply(staging, policy)
            finally:
                with suppress(OSError):
                    confined.remove(home / "staging")

    def _apply(self, staging: Path, policy: Callable[[str], str]) -> list[str]:
        staged = {str(number): entry for number, entry in enumerate(self._changed)}
        for name, entry in staged.items():
            self._stage(entry, staging / name)
        _sync(staging, set(staged))
        self._record_intent()
        for name in self._removed:
            self._remove(name)
        conflicts: list[str] = []
        for name, entry in staged.items():
            on_conflict = policy(entry.name)
            if self._install(entry, staging / name, on_conflict) or on_conflict == "keep":
                self._delivered[entry.name] = [_version(entry)]
            else:
                conflicts.append(entry.name)
        _sync(
            self._root, {"", *map(posixpath.dirname, self._removed), *(entry.name for entry in self._changed)}
        )
        record.write_delivered(self._root, self._delivered)
        return conflicts

    def _stage(self, entry: Entry, path: Path) -> None:
        if entry.kind == "directory":
            path.mkdir()
            tree.set_mode(path, entry.mode)
        elif entry.kind == "symlink":
            path.symlink_to(entry.target)
        else:
            with (
                (self._source / entry.name).open("rb") as source,
                confined.create_file(path) as (file, created),
            ):
                shutil.copyfileobj(source, file)
                created.chmod(entry.mode)

    def _record_intent(self) -> None:
        targets = dict.fromkeys(self._removed, ABSENT) | {
            entry.name: _version(entry) for entry in self._changed
        }
        candidates = {
            name: sorted({*self._delivered.get(name, [ABSENT]), target}) for name, target in targets.items()
        }
        record.write_delivered(self._root, self._delivered | candidates)

    def _fingerprints(self, name: str) -> set[str]:
        return {version.fingerprint for version in self._delivered.get(name, ())}

    def _needs_content(self, entry: Entry, current: str | None) -> bool:
        """Return whether the entry must be written. A file of which only the mode has changed need not be."""
        shipped = tree.entry_fingerprint(entry)
        return current != shipped and (
            entry.kind == "directory" or self._fingerprints(entry.name) != {shipped}
        )

    def _is_disposable(self, name: str, current: str | None) -> bool:
        """Return whether a name, whose fingerprint on disk is `current`, holds nothing that a container wrote."""
        if current != tree.DIRECTORY:
            # An empty file that was never delivered is what a nested mount leaves behind.
            return current is None or current in (self._fingerprints(name) or {tree.EMPTY_FILE})
        with confined.pinned(self._root, f"{name}/.") as directory:
            return directory is not None and all(
                (child := f"{name}/{path.name}") in self._delivered
                and self._is_disposable(child, tree.fingerprint(path))
                for path in directory.iterdir()
            )

    def _remove(self, name: str) -> None:
        with confined.located(self._root, name) as path:
            current = tree.fingerprint(path)
            if path is not None and current in self._fingerprints(name):
                if current != tree.DIRECTORY:
                    path.unlink(missing_ok=True)
                elif name not in self._summary.subpaths:
                    _remove_if_empty(path)
        del self._delivered[name]

    def _install(self, entry: Entry, staged: Path, on_conflict: str) -> bool:
        """Move a staged entry into place. Returns False if a container's version is in the way."""
        with confined.located(self._root, entry.name) as path:
            if path is None:
                return False
            before, current = _status(path), tree.fingerprint(path)
            same_kind = current is not None and current.startswith(entry.kind)
            same_mode = {version.mode for version in self._delivered.get(entry.name, ())} == {entry.mode}
            if not self._needs_content(entry, current):
                # A directory that was there first, such as a database's, keeps its mode.
                if same_kind and not same_mode and (entry.kind == "file" or entry.name in self._delivered):
                    tree.set_mode(path, entry.mode)
                return True
            if before is None:
                parent = path.parent.stat()
                os.lchown(staged, *self._summary.owner(entry.name, (parent.st_uid, parent.st_gid)))
                return _rename_if_free(staged, path)
            os.lchown(staged, before.st_uid, before.st_gid)
            if same_kind and same_mode:
                tree.set_mode(staged, before.st_mode & 0o777)
            if self._is_disposable(entry.name, current) and _is_unchanged(path, before):
                return _overwrite(staged, path, entry, current)
            if on_conflict != "replace":
                return False
            _set_aside(path)
            return _rename_if_free(staged, path)


def _version(entry: Entry) -> Version:
    return Version(tree.entry_fingerprint(entry), entry.mode)


def _status(path: Path) -> os.stat_result | None:
    with suppress(FileNotFoundError):
        return path.lstat()
    return None


def _is_unchanged(path: Path, before: os.stat_result) -> bool:
    now = _status(path)
    return now is not None and (now.st_ino, now.st_size, now.st_ctime_ns) == (
        before.st_ino,
        before.st_size,
        before.st_ctime_ns,
    )


def _overwrite(staged: Path, path: Path, entry: Entry, current: str | None) -> bool:
    if current == tree.DIRECTORY:
        _remove_if_empty(path)
    elif entry.kind == "directory":
        path.unlink(missing_ok=True)
    else:
        staged.replace(path)
        return True
    return _rename_if_free(staged, path)


def _rename_if_free(source: Path, target: Path) -> bool:
    with suppress(FileExistsError):
        mounts.rename_without_replacing(source, target)
        return True
    return False


def _set_aside(path: Path) -> None:
    """Rename a container's version to `NAME.container-N`, with the first free number."""
    stem = os.fsdecode(os.fsencode(path.name)[:_MAX_STEM])
    for number in count(1):
        if _rename_if_free(path, path.with_name(f"{stem}.container-{number}")):
            return


def _remove_if_empty(directory: Path) -> None:
    try:
        directory.rmdir()
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.ENOENT, errno.ENOTDIR, errno.EBUSY):
            raise


def _sync(root: Path, names: set[str]) -> None:
    if len(names) > _MAX_FSYNCS:
        mounts.sync_filesystem(root)
        return
    for name in names:
        confined.sync(root, name)
