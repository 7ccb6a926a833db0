"""Opens the files that a walk through a project directory has found, while a container may be changing them.

A container that mounts the directory can replace a listed name with a symlink to a private file, or with a device.
Every path here is absolute and had no symlink in it when it was listed, so a symlink anywhere in it is an error.

This is the client's counterpart of `node_agent.storage.confined`, which needs a recent Linux. Errors are OSErrors."""

import errno
import os
import stat
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from io import BufferedReader
from pathlib import Path
from typing import cast
lazy import tarfile

from pyswarm.host.descriptors import closing_fd


def open_file(path: Path | str) -> BufferedReader:
    """Open a regular file for reading."""
    return open(_open(os.fspath(path), stat.S_IFREG), "rb")


@contextmanager
def directory(path: Path | str) -> Generator[int]:
    """Yield a descriptor of a directory, for use as `dir_fd`."""
    with closing_fd(_open(os.fspath(path), stat.S_IFDIR)) as descriptor:
        yield descriptor


@contextmanager
def scandir(path: Path | str) -> Generator[Iterator[os.DirEntry[str]]]:
    """Like `os.scandir`, but the `path` of an entry is only its name."""
    with directory(path) as descriptor, os.scandir(descriptor) as entries:
        yield entries


def names_in(path: Path) -> list[str]:
    """Return the sorted names in a directory."""
    with scandir(path) as entries:
        return sorted(entry.name for entry in entries)


def add_to_archive(tar: tarfile.TarFile, path: Path, name: str, *, recursive: bool = False) -> None:
    """Like `tar.add`."""
    member = cast("tarfile.TarInfo | None", tar.gettarinfo(path, name))  # None for a socket
    if member is not None and member.isreg():
        with open_file(path) as file:
            tar.addfile(member, file)
    elif member is not None:
        tar.addfile(member)
        for child in names_in(path) if recursive and member.isdir() else ():
            add_to_archive(tar, path / child, f"{name}/{child}", recursive=True)


def _open(path: str, kind: int) -> int:
    try:
        with closing_fd(_find(path)) as found:
            if stat.S_IFMT(os.fstat(found).st_mode) != kind:
                raise OSError(errno.ELOOP, "")
            return (
                os.open(f"/proc/self/fd/{found}", os.O_RDONLY) if sys.platform == "linux" else os.dup(found)
            )
    except OSError as error:
        replaced = error.errno in (errno.ELOOP, errno.ENOTDIR)
        raise OSError(
            error.errno, "Replaced while it was being read" if replaced else error.strerror, path
        ) from None


def _find(path: str) -> int:
    """Return a descriptor for the path. On Linux, it does not open the file."""
    if sys.platform != "linux":
        return os.open(path, os.O_RDONLY | os.O_NONBLOCK | getattr(os, "O_NOFOLLOW_ANY", os.O_NOFOLLOW))
    descriptor = os.open("/", os.O_PATH)
    for name in filter(None, path.split("/")):
        with closing_fd(descriptor) as parent:
            descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
    return descriptor
