"""Accesses a directory tree that containers may be changing at the same time, without ever leaving it.

Paths are pinned by file descriptor (`/proc/self/fd/N`), so a symlink that appears after a check redirects nothing."""

from __future__ import annotations

import errno
import hashlib
import os
import posixpath
import stat
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from node_agent.storage import mounts
from pyswarm.bundle_format import Entry

Owner = tuple[int, int]
"""A uid and a gid."""
ROOT: Owner = (0, 0)
DIRECTORY = "directory:"
EMPTY_FILE = f"file:{hashlib.sha256().hexdigest()}"


def lineage(name: str) -> Iterator[str]:
    """Yield a relative path and then its parents, innermost first."""
    while name:
        yield name
        name = name.rpartition("/")[0]


@contextmanager
def pinned(root: Path, name: str) -> Generator[Path | None]:
    """Yield a path to the entry `name`, or None if it is missing, is a symlink, or lies behind one."""
    try:
        descriptor = mounts.open_without_symlinks(root, name)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        yield None
        return
    try:
        yield Path(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


@contextmanager
def located(root: Path, name: str) -> Generator[Path | None]:
    """Yield a path to `name` in its pinned parent, or None if that is no directory. Never follow its last part."""
    parent, base = posixpath.split(name)
    with pinned(root, f"{parent}/.") as directory:
        yield directory and directory / base


def entry_fingerprint(entry: Entry) -> str:
    """Return a text that identifies the kind and content of a bundle's entry."""
    return f"{entry.kind}:{entry.digest or entry.target}"


def fingerprint(path: Path | None) -> str | None:
    """Return the equivalent of `entry_fingerprint` for a path from `located`, or None if nothing is there."""
    if path is None:
        return None
    try:
        descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    except FileNotFoundError:
        return None
    try:
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISLNK(mode):
            return f"symlink:{os.readlink('', dir_fd=descriptor)}"
        if not stat.S_ISREG(mode):  # Opening a pipe would block, and a device lies outside the tree.
            return DIRECTORY if stat.S_ISDIR(mode) else "special:"
        with open(f"/proc/self/fd/{descriptor}", "rb", buffering=0) as file:
            return f"file:{hashlib.file_digest(file, 'sha256').hexdigest()}"
    finally:
        os.close(descriptor)


def missing(root: Path, name: str) -> list[str]:
    """Return those of `name` and its parents that do not exist, outermost first. Symlinks resolve within `root`."""
    names: list[str] = []
    for candidate in lineage(name):
        with suppress(FileNotFoundError), mounts.path_in_root(root, candidate):
            break
        names.append(candidate)
    return names[::-1]


def create(root: Path, name: str, owner: Owner, *, directory: bool = True) -> None:
    """Create an empty directory or file, unless the name is taken. Symlinks resolve within `root`."""
    parent_name, base = posixpath.split(name)
    with mounts.path_in_root(root, parent_name, directory=True) as parent, suppress(FileExistsError):
        if directory:
            (parent / base).mkdir()
        else:
            (parent / base).touch(exist_ok=False)
        os.lchown(parent / base, *owner)
        set_mode(parent / base, 0o755 if directory else 0o644)


def set_mode(path: Path, mode: int) -> None:
    """Change the mode of a path from `located`, unless it is a symlink."""
    with pinned(path.parent, path.name) as entry:
        if entry is not None:
            entry.chmod(mode)
