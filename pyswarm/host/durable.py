"""Writes files so that they survive a power cut. Every call waits for the disk: keep them off event loops."""

import os
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import BinaryIO
lazy from concurrent.futures import ThreadPoolExecutor

from pyswarm.host.descriptors import closing_fd

_THREADS = 16
"""Concurrent syncs share a commit of the file system's journal."""
_BATCH = 1024


def write(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, and sync it and its directory. By default, only its owner can read it.

    No existing name in the directory is opened or followed, so others may be allowed to write to the directory."""
    with _temporary_file(path, mode) as (_, file):
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


@contextmanager
def replacing(path: Path, mode: int = 0o600) -> Generator[Path]:
    """Yield an empty temporary file, which replaces `path` as in `write` unless the block raises. The file is opened
    again by its name, so everyone who can write to the directory must be trusted."""
    with _temporary_file(path, mode) as (temporary, file):
        file.close()  # a program cannot be run while it is open for writing
        yield temporary
        sync(temporary)


@contextmanager
def _temporary_file(path: Path, mode: int) -> Generator[tuple[Path, BinaryIO]]:
    temporary = path.with_name(f".{path.name}.{os.urandom(6).hex()}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    except OSError as error:
        error.filename = str(path)  # the temporary name means nothing to a user
        raise
    try:
        with open(descriptor, "wb") as file:
            yield temporary, file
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
    with closing_fd(os.open(path, os.O_RDONLY | os.O_NONBLOCK)) as descriptor:
        os.fsync(descriptor)


def sync_all(paths: Iterable[Path]) -> None:
    """Sync those of the paths that exist. Unlike syncfs(2), this does not wait for other programs' writes."""
    sync_each(_sync_if_present, paths)


def sync_each[Name](sync_one: Callable[[Name], None], names: Iterable[Name]) -> None:
    """Call `sync_one` for each name, several at a time."""

    def sync_share(share: Iterable[Name]) -> None:
        for name in share:
            sync_one(name)

    remaining = iter(names)
    with ThreadPoolExecutor(_THREADS, "sync") as threads:
        while batch := list(islice(remaining, _BATCH)):
            shares = (batch[start::_THREADS] for start in range(min(_THREADS, len(batch))))
            list(threads.map(sync_share, shares))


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
