"""Finds the files that contain a secret's plain text."""

import os
import stat
from pathlib import Path


def files_with(directory: Path, needle: bytes) -> list[str]:
    """Return the files below a directory, on the same file system, that contain the bytes."""
    found: list[str] = []
    device = directory.stat().st_dev
    for parent, names, files in os.walk(directory):
        names[:] = [n for n in names if (Path(parent) / n).lstat().st_dev == device]
        for name in files:
            path = Path(parent) / name
            status = path.lstat()
            if stat.S_ISREG(status.st_mode) and status.st_dev == device and needle in path.read_bytes():
                found.append(str(path))
    return found
