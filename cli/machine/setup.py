"""Finds and installs the distribution's packages that a node needs."""

import platform
import subprocess
from collections.abc import Sequence
from pathlib import Path

from cli.machine import distributions
from cli.reply import child_output
from node_admin import scripts
from pyswarm.errors import Fatal, Invalid

PROGRAM = Path(__file__).with_name("install-deps.sh")
"""The script that holds the only list of required packages, and installs them."""


def missing() -> Sequence[str]:
    """Return the names of the required packages that are not installed."""
    _check_apt()
    found = subprocess.run(
        scripts.command("bash", PROGRAM, "--missing"), capture_output=True, text=True, check=False
    )
    if found.returncode:
        raise Fatal(f"cannot list this machine's packages: {found.stderr.strip()}")
    return found.stdout.split()


def install() -> None:
    """Install the missing packages. Raises Fatal with the package manager's last output."""
    command = scripts.command("bash", PROGRAM)
    done = subprocess.run(command, stdout=child_output(), stderr=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise Fatal(f"the packages could not be installed:\n{done.stderr.strip()}")


def check_distribution() -> None:
    try:
        release = platform.freedesktop_os_release()
    except OSError:  # such as macOS
        return
    system = f"{release['ID']} {release.get('VERSION_ID', '')}".strip()
    if refusal := distributions.refusal(system, release.get("ID_LIKE", "")):
        raise Invalid(refusal)


def _check_apt() -> None:
    if not Path("/usr/bin/dpkg-query").exists():
        packages = subprocess.run(
            scripts.command("bash", PROGRAM, "--list"), capture_output=True, text=True, check=True
        ).stdout.split()
        raise Invalid(
            "this machine has no apt: use its package manager to install the equivalents of these Debian packages: "
            + ", ".join(packages)
        )
