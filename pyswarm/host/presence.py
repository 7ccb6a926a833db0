"""Tells a missing path from one that cannot be examined. Blocking.

`Path.exists`, `is_dir` and `is_file` return False after any error, such as a failing disk or a stale
NFS handle. These functions raise the OSError instead. Use them wherever a missing path means that there is no data, or
lets something be deleted, overwritten or started empty.
"""

import stat
from pathlib import Path


def exists(path: Path) -> bool:
    return _read_mode(path) is not None


def is_directory(path: Path) -> bool:
    return stat.S_ISDIR(_read_mode(path) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_read_mode(path) or 0)


def _read_mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
