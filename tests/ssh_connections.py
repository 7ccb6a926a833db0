"""Closes the shared SSH connections (`ControlMaster`) that pyswarm's commands leave open."""

import subprocess
from pathlib import Path

from tests.e2e.cluster import until


def close_all(runtime_dir: Path) -> int:
    """Close the connections whose control sockets are under `runtime_dir`, and return how many there were.

    `ssh -O exit` returns before the connection's process has removed its socket. This function waits for that, so
    the caller can reconnect or delete the directory at once.
    """
    sockets = [*runtime_dir.glob("pyswarm-ssh-*/" + "?" * 40)]
    for path in sockets:
        command = ["ssh", "-F", "none", "-S", path, "-O", "exit", "unused"]
        if subprocess.run(command, capture_output=True, check=False).returncode:
            path.unlink(missing_ok=True)  # its process has already ended
    until(lambda: not any(path.exists() for path in sockets), "ssh removes its control sockets")
    return len(sockets)
