"""Extracts untrusted tar archives so that nothing is written outside the target directory.

Python's tarfile has extraction filters for this since 3.11.4. Debian 12 ships an older Python, so this module also
implements the filters' rules itself: leading slashes are stripped, and paths outside the target are refused.
"""

import copy
import os
import tarfile
from pathlib import Path

_HAS_FILTERS = hasattr(tarfile, "data_filter")


def unpack(tar: tarfile.TarFile, target: Path) -> None:
    """Extract a whole tar archive into `target`. Symbolic links in the archive may point outside `target`. All
    mode bits (such as setuid) are kept, so no other user may have access to `target`. Raises tarfile.TarError."""

    def checked(member: tarfile.TarInfo, path: str) -> tarfile.TarInfo:
        safe = tarfile.tar_filter(member, path)
        safe.mode = member.mode
        return safe

    if _HAS_FILTERS:
        tar.extractall(target, filter=checked)
    else:
        tar.extractall(target, (_inside(member, target) for member in tar))


def _inside(member: tarfile.TarInfo, target: Path) -> tarfile.TarInfo:
    changed = copy.copy(member)
    changed.name = member.name.lstrip("/" + os.sep)
    root = target.resolve()
    if not (root / changed.name).resolve().is_relative_to(root):
        raise tarfile.ExtractError(
            f"the archive entry {member.name!r} would be extracted outside of {target}"
        )
    return changed
