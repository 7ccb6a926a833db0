"""Resolves names in a private directory as if it were /. Paths are strings, because pathlib is slow for many files."""

import errno
import os
import posixpath
import stat
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.objects.anonymous_volumes import clean_path

_MAX_LINKS = 255
_DISK_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EROFS)


def resolve(root: Path | str, name: str) -> str:
    """Return the path that `name` leads to. It is in `root` and passes through no link.

    Unlike with `confined.path_in_root`, it need not exist: COPY creates the target of a dangling link."""
    resolved = [str(root)]
    remaining = clean_path(name).split("/")[::-1]
    links = 0
    while remaining:
        part = remaining.pop()
        if part in ("", "."):
            continue
        if part == "..":
            if len(resolved) > 1:
                resolved.pop()
            continue
        path = "/".join([*resolved, part])
        if file_type(path) != stat.S_IFLNK:
            resolved.append(part)
            continue
        links += 1
        if links > _MAX_LINKS:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), name)
        target = os.readlink(path)
        if target.startswith("/"):
            del resolved[1:]
        remaining += reversed(target.split("/"))
    return "/".join(resolved)


def locate(root: Path | str, name: str) -> str:
    """Like `resolve`, but the last part of the name stays as it is, and may be a link."""
    parent, base = posixpath.split(clean_path(name))
    return f"{resolve(root, parent)}/{base}" if base else str(root)


def file_type(path: str) -> int | None:
    """Return a type such as S_IFDIR or S_IFLNK, or None if there is no such file."""
    try:
        return stat.S_IFMT(os.lstat(path).st_mode)
    except FileNotFoundError, NotADirectoryError:
        return None


@contextmanager
def reporting_paths_in(*roots: Path) -> Generator[None]:
    """Turn an OSError into Invalid, with the path that the Dockerfile's author knows."""
    try:
        yield
    except OSError as error:
        if error.errno in _DISK_ERRORS:  # not the Dockerfile's fault
            raise
        if not isinstance(error.filename, str):
            raise Invalid(str(error)) from error
        name = error.filename
        for root in roots:
            name = name.removeprefix(str(root))
        raise Invalid(f"{name or '/'}: {error.strerror}") from error
