"""Gives an installation its own copy of Python, so that it keeps running when a distribution upgrade removes the
original. `keep-python.sh` does the work."""

import re
import subprocess
import sys
from pathlib import Path

SCRIPT = Path(__file__).with_name("keep-python.sh")
_PREFIXES = ("/opt/pyswarm", "/usr/lib/pyswarm")
"""The virtual environments that exist only for pyswarm. Any other belongs to the user, and is not changed."""


def is_managed() -> bool:
    """Return whether this installation gets a copy of Python."""
    return sys.prefix in _PREFIXES and SCRIPT.is_relative_to(Path(sys.prefix, "lib"))


def keep() -> None:
    """Create or update the copy. A failure is only printed, because the installation then runs as before."""
    if is_managed():
        subprocess.run(["/bin/bash", SCRIPT], stdin=subprocess.DEVNULL, check=False)


def outdated() -> str:
    """Return the name of this process's copy, such as `python3.11`, if the distribution has replaced that version."""
    copy, current = Path(sys.base_prefix), Path("/usr/bin/python3").resolve().name
    is_copy = copy.parent == Path(sys.prefix) and re.fullmatch(r"python3\.\d+", copy.name)
    return copy.name if is_copy and copy.name != current else ""
