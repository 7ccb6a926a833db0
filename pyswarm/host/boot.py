"""Identifies the machine and its current boot."""

import os
from pathlib import Path

LAB_SHUTDOWN_FILE = "shutting-down"
"""Exists in the run directory of a lab's machine while that shuts down."""


def boot_id() -> str:
    """Return an id that changes with each boot. Lab machines share a kernel, so the lab sets PYSWARM_BOOT_ID."""
    return os.environ.get("PYSWARM_BOOT_ID") or Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def is_in_lab_machine(directory: Path) -> bool:
    """Return whether `directory` is that of a lab's machine, and this process runs in that machine's namespace."""
    namespace = directory / "uts"
    return namespace.exists() and namespace.samefile("/proc/self/ns/uts")
