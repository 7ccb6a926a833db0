"""Checks that this process has the privileges that a node needs."""

from __future__ import annotations

import subprocess
from pathlib import Path

from pyswarm.errors import Invalid

PROBE = Path(__file__).with_name("check-privileges.sh")


def check_privileges() -> None:
    """Raise Invalid, naming the missing privilege, unless this process may run containers."""
    probe = subprocess.run(["/bin/sh", PROBE], capture_output=True, text=True, check=False)
    if probe.returncode:
        raise Invalid(probe.stderr.strip())
