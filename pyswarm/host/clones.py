"""Tells apart machines that run with copies of one node's disk.

Both files are in the run directory, so they outlast the daemons but not the containers. The kernel's boot id would not
do, because machines that are containers share it."""

import os
from pathlib import Path

_ID, _CLONE = "boot-id", "clone"


def boot_id(run: Path) -> str:
    """Return the id of this boot, or "" if the agent has not created it yet."""
    try:
        return (run / _ID).read_text()
    except FileNotFoundError:
        return ""


def ensure_boot_id(run: Path) -> str:
    """Return the id of this boot, creating it if necessary. The caller holds the agent's lock."""
    if not boot_id(run):
        (run / _ID).write_text(os.urandom(16).hex())
    return boot_id(run)


def is_clone(run: Path) -> bool:
    """Return whether the managers have refused this machine as a clone since it booted."""
    return (run / _CLONE).exists()


def mark_clone(run: Path) -> None:
    (run / _CLONE).touch()
