"""Describes a path on this machine, in the same way for clients and agents. Blocking."""

import os
import socket
import stat
from pathlib import Path

from pyswarm.api.node_commands import PathStatus

PLACEHOLDERS = frozenset(
    (".gitkeep", ".keep", ".gitignore", ".empty", ".placeholder", ".DS_Store", "Thumbs.db")
)
"""Files that do not make a directory count as having content."""
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def path_status(path: str) -> PathStatus | None:
    """Return None if nothing is at `path`. Links are followed, as a bind mount follows them."""
    try:
        status = Path(path).stat()
    except FileNotFoundError, NotADirectoryError:
        return None
    is_directory = stat.S_ISDIR(status.st_mode)
    is_empty_file = stat.S_ISREG(status.st_mode) and not status.st_size
    machine = _BOOT_ID.read_text().strip() if _BOOT_ID.exists() else socket.gethostname()
    return PathStatus(
        is_directory=is_directory,
        has_content=_may_have_content(path) if is_directory else not is_empty_file,
        identity=f"{machine}:{status.st_dev}:{status.st_ino}",
    )


def _may_have_content(directory: str) -> bool:
    try:
        with os.scandir(directory) as entries:
            return any(entry.name not in PLACEHOLDERS for entry in entries)
    except PermissionError:  # even for root, on NFS with root_squash
        return True
