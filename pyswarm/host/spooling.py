"""Chooses the directory for large temporary files. /tmp is memory on Debian 13, and since Ubuntu 24.10."""

import os
import tempfile
from pathlib import Path

ON_DISK = Path("/var/tmp")


def spool_directory() -> str:
    """Return /var/tmp, or Python's default if TMPDIR is set or /var/tmp is not writable."""
    if os.environ.get("TMPDIR") or not os.access(ON_DISK, os.W_OK | os.X_OK):
        return tempfile.gettempdir()
    return str(ON_DISK)
