"""Checks that this process has the privileges that a node needs."""

import subprocess
from pathlib import Path

from node_admin import scripts
from pyswarm.errors import Invalid

PROBE = Path(__file__).with_name("check-privileges.sh")
ALTERNATIVES = "Or create a cluster on a server: `pyswarm init ssh://root@server`"


def missing_privilege() -> str:
    """Return a message that names the privilege that this process lacks to run containers, or ""."""
    probe = subprocess.run(scripts.command("/bin/sh", PROBE), capture_output=True, text=True, check=False)
    return (probe.stderr.strip() or f"{PROBE} failed") if probe.returncode else ""


def check_privileges() -> None:
    """Raise Invalid, naming the missing privilege, unless this process may run containers."""
    if problem := missing_privilege():
        raise Invalid(problem)
