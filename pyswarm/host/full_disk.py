"""Detects a disk that is too full for the daemons to work, and says how to clear it."""

import errno
import os
from pathlib import Path
lazy import tempfile

MIN_BYTES = 4 << 20
MIN_INODES = 16
RESERVE_SHARE = 0.05
MAX_RESERVE = 1 << 30
WANTED_SHARE = 0.15
MAX_WANTED = 10 << 30
REMEDY = (
    "free some space as root on that node: `pyswarm system df -v` shows what uses it, and `pyswarm system prune`, "
    "`service rm`, `rm -f`, `image rm`, `volume rm` and `volume purge` work on a full disk"
)
COPY_REMEDY = (
    "free space there (see `pyswarm system df`). `stack copy` and `stack restore` can also leave a volume out "
    "with --except"
)


def reserved_for_services(disk_size: int) -> int:
    """Return the bytes that copies of volumes must leave free on a disk of this size."""
    return min(int(disk_size * RESERVE_SHARE), MAX_RESERVE)


def wanted_free(disk_size: int) -> int:
    """Return the bytes that restore points must leave free on a disk of this size."""
    return min(int(disk_size * WANTED_SHARE), MAX_WANTED)


def is_full(directory: Path) -> bool:
    """Return whether this process is out of space or inodes on the directory's disk. False if it cannot tell."""
    try:
        disk = os.statvfs(directory)
        if disk.f_files and disk.f_ffree < MIN_INODES:
            return True
        if disk.f_bavail * disk.f_frsize < MIN_BYTES:
            # Only an attempt shows whether the blocks that ext4 keeps for root are gone too.
            with tempfile.TemporaryFile(dir=directory) as file:
                os.posix_fallocate(file.fileno(), 0, MIN_BYTES)
    except OSError as error:
        return error.errno in (errno.ENOSPC, errno.EDQUOT)
    return False


def problem(directory: Path) -> str:
    """Return the error message for a full disk, or "" if the directory's disk has room."""
    if not is_full(directory):
        return ""
    disk = os.statvfs(directory)
    detail = " (no inodes are left)" if disk.f_files and disk.f_ffree < MIN_INODES else ""
    return f"the disk of {directory} is full{detail}: {REMEDY}"
