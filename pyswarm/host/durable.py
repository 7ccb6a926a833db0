"""Writes files so that they survive a power cut. Every call waits for the disk: keep them off event loops."""

from __future__ import annotations

import os
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

_THREADS = 16
"""Concurrent syncs share a commit of the file system's journal."""
_BATCH = 1024


def write(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, and sync it and its directory. By default, only its owner can read it."""
    with replacing(path, mode) as temporary:
        temporary.write_bytes(data)


@contextmanager
def replacing(path: Path, mode: int = 0o600) -> Generator[Path]:
    """Yield an empty temporary file, which replaces `path` as in `write` unless the block raises."""
    temporary = path.with_name(f".{path.name}.{os.urandom(6).hex()}")
    try:
        temporary.touch(mode, exist_ok=False)
    except OSError as error:
        error.filename = str(path)  # the temporary name means nothing to a user
        raise
    try:
        yield temporary
        sync(temporary)
        rename(temporary, path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def rename(source: Path, target: Path) -> None:
    """Rename a file or directory whose content is already on the disk, and sync both parent directories."""
    source.replace(target)
    for directory in dict.fromkeys((target.parent, source.parent)):
        sync(directory)


def remove(path: Path) -> None:
    """Delete a file if it exists, so that a power cut cannot bring it back."""
    with suppress(FileNotFoundError):
        path.unlink()
        sync(path.parent)


def make_directory(path: Path, mode: int = 0o700) -> None:
    """Create a directory and its missing parents, and sync their entries."""
    missing = [directory for directory in (path, *path.parents) if not directory.exists()]
    path.mkdir(mode, parents=True, exist_ok=True)
    for directory in missing:
        sync(directory.parent)


def sync(path: Path) -> None:
    """Write a regular file's content, or a directory's entries, to the disk."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_all(paths: Iterable[Path]) -> None:
    """Sync those of the paths that exist. Unlike syncfs(2), this does not wait for other programs' writes."""
    from concurrent.futures import ThreadPoolExecutor  # slow to import, and every command loads this module

    remaining = iter(paths)
    with ThreadPoolExecutor(_THREADS, "sync") as threads:
        while batch := list(islice(remaining, _BATCH)):
            list(threads.map(_sync_if_present, batch))


def _sync_if_present(path: Path) -> None:
    with suppress(FileNotFoundError):
        sync(path)


def tree(root: Path) -> Iterator[Path]:
    """Yield the directories and regular files of a tree. Links, devices and pipes are synced with their directory."""
    pending = [root]
    while pending:
        yield (directory := pending.pop())
        with suppress(FileNotFoundError), os.scandir(directory) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(Path(entry.path))
                elif entry.is_file(follow_symlinks=False):
                    yield Path(entry.path)
