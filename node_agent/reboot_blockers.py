"""Finds the programs that a reboot must not interrupt.

`systemctl reboot` cannot do this for us. Before systemd 257 it ignores inhibitor locks when root calls it, and with
`--check-inhibitors=yes` it also refuses while another user is logged in."""

import json
import subprocess
from pathlib import Path

from pyswarm.host.supervisor import find_lock_holder

DPKG_LOCKS = (Path("/var/lib/dpkg/lock-frontend"), Path("/var/lib/dpkg/lock"))
"""apt holds the first for its whole run. Its inhibitor lock needs logind, and lasts only while dpkg runs."""
_LIST_INHIBITORS = (
    *("busctl", "--json=short", "--timeout=5", "call"),
    *(
        "org.freedesktop.login1",
        "/org/freedesktop/login1",
        "org.freedesktop.login1.Manager",
        "ListInhibitors",
    ),
)


def find_blocker() -> str | None:
    """Return a sentence that names a program for which a reboot has to wait."""
    for lock in DPKG_LOCKS:
        if (pid := find_lock_holder(lock)) is not None:
            return f"{_describe_process(pid)} is still changing the node's packages"
    if (pid := _find_inhibitor()) is not None:
        return f"{_describe_process(pid)} still blocks the node's shutdown with an inhibitor lock"
    return None


def _find_inhibitor() -> int | None:
    """Return the id of a process that has asked logind to block shutdowns."""
    try:
        listing = subprocess.run(_LIST_INHIBITORS, capture_output=True, check=True)
    except FileNotFoundError, subprocess.CalledProcessError:  # without logind, there are no inhibitors
        return None
    (inhibitors,) = json.loads(listing.stdout)["data"]
    for actions, _who, _why, mode, _uid, pid in inhibitors:
        # logind itself waits for the mode `delay`, and `block-weak` does not bind root.
        if mode == "block" and "shutdown" in actions.split(":"):
            return pid
    return None


def _describe_process(pid: int) -> str:
    """Every user can read a node's record, so this leaves out the command line, which can hold a secret."""
    try:
        name = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    except OSError:
        name = "a program"
    return f"{name} (process {pid})"
