"""Identifies the machine's current boot."""

from __future__ import annotations

import os
from pathlib import Path


def boot_id() -> str:
    """Return an id that changes with each boot. Lab machines share a kernel, so the lab sets PYSWARM_BOOT_ID."""
    return os.environ.get("PYSWARM_BOOT_ID") or Path("/proc/sys/kernel/random/boot_id").read_text().strip()
