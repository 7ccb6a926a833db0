"""Extracts untrusted tar archives so that nothing is written outside the target directory.

Python's tarfile has extraction filters for this since 3.11.4. Debian 12 ships an older Python, so this module also
implements the filters' rules itself: leading slashes are stripped, paths outside the target are refused, and special
mode bits and write permission for group and others are cleared. With `unpack_data`, only files, directories and links
that stay inside the target are accepted.
"""

from __future__ import annotations

import copy
import os
import stat
import tarfile
from pathlib import Path

_HAS_FILTERS = hasattr(tarfile, "data_filter")


def unpack(tar: tarfile.TarFile, target: Path, *, modes: bool = False) -> None:
    """Extract a whole tar archive into `target`. Symbolic links in the archive may point outside `target`. With
    `modes`, all mode bits (such as setuid) are kept, which is safe only if no other user can access `target`. Raises
    tarfile.TarError."""

    def checked(member: tarfile.TarInfo, path: str) -> tarfile.TarInfo:
        safe = tarfile.tar_filter(member, path) if _HAS_FILTERS else _inside(member, target)
        if modes:
            safe.mode = member.mode
        return safe

    if _HAS_FILTERS:
        tar.extractall(target, filter=checked)
    else:
        tar.extractall(target, (checked(member, str(target)) for member in tar))


def unpack_data(tar: tarfile.TarFile, member: tarfile.TarInfo, target: Path, *, keep: bool = False) -> None:
    """Extract one archive member, accepting only files, directories and links that stay inside `target`. The result
    belongs to the current user or, with `keep`, to the numeric owner in the archive. Raises tarfile.TarError."""
    safe = (
        tarfile.data_filter(member, str(target))
        if _HAS_FILTERS
        else _as_data(_inside(member, target), target)
    )
    if keep:
        safe.uid, safe.gid = member.uid, member.gid
    if _HAS_FILTERS:
        tar.extract(safe, target, numeric_owner=True, filter="fully_trusted")
    else:
        tar.extract(safe, target, numeric_owner=True)


def _inside(member: tarfile.TarInfo, target: Path) -> tarfile.TarInfo:
    changed = copy.copy(member)
    changed.name = member.name.lstrip("/" + os.sep)
    _refuse_outside(changed.name, target, member)
    changed.mode = member.mode & ~(stat.S_ISUID | stat.S_ISGID | stat.S_ISVTX | stat.S_IWGRP | stat.S_IWOTH)
    return changed


def _as_data(member: tarfile.TarInfo, target: Path) -> tarfile.TarInfo:
    if not (member.isfile() or member.isdir() or member.islnk() or member.issym()):
        raise tarfile.ExtractError(
            f"the archive entry {member.name!r} is a device or a pipe, which cannot be extracted"
        )
    if member.issym():
        _refuse_outside(Path(member.name).parent / member.linkname, target, member)
    elif member.islnk():
        _refuse_outside(member.linkname, target, member)
    member.uid, member.gid = os.getuid(), os.getgid()
    return member


def _refuse_outside(name: str | Path, target: Path, member: tarfile.TarInfo) -> None:
    root = target.resolve()
    if not (root / name).resolve().is_relative_to(root):
        raise tarfile.ExtractError(
            f"the archive entry {member.name!r} would be extracted outside of {target}"
        )
