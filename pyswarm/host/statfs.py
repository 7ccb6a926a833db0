"""statfs(2) on Linux, through the C library. `os.statvfs` omits the file system's type."""

import ctypes
import os
from pathlib import Path

from pyswarm.host.syscalls import checked

_libc = ctypes.CDLL(None, use_errno=True)


class _StatFs(ctypes.Structure):
    _fields_ = [("f_type", ctypes.c_long), ("rest", ctypes.c_long * 31)]


def filesystem_type(path: Path) -> int:
    """Return the magic number of the file system that holds `path`. Raises OSError."""
    buffer = _StatFs()
    checked(_libc.statfs(os.fsencode(path), ctypes.byref(buffer)), path)
    return int(buffer.f_type) & 0xFFFFFFFF
