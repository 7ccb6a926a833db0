"""Extracts untrusted tar archives so that nothing is written outside the target directory.

Python's tarfile has extraction filters for this since 3.11.4. Debian 12 ships an older Python, so this module also
implements the filters' rules itself: leading slashes are stripped, paths outside the target are refused, and special
mode bits and write permission for group and others are cleared.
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


def _inside(member: tarfile.TarInfo, target: Path) -> tarfile.TarInfo:
    changed = copy.copy(member)
    changed.name = member.name.lstrip("/" + os.sep)
    _refuse_outside(changed.name, target, member)
    changed.mode = member.mode & ~(stat.S_ISUID | stat.S_ISGID | stat.S_ISVTX | stat.S_IWGRP | stat.S_IWOTH)
    return changed


def _refuse_outside(name: str | Path, target: Path, member: tarfile.TarInfo) -> None:
    root = target.resolve()
    if not (root / name).resolve().is_relative_to(root):
        raise tarfile.ExtractError(
            f"the archive entry {member.name!r} would be extracted outside of {target}"
        )
