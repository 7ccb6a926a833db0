"""pyswarm's own tmpfs, for everything that may hold a secret. /run is not enough, as it is on disk on some machines.

`python -m pyswarm.host.tmpfs DIR` mounts the tmpfs unless it is already mounted. The daemons' systemd units run this
command before they start.
"""

import os
import subprocess
import sys
from pathlib import Path

from pyswarm.errors import Fatal

_SOURCE = "pyswarm"


def mounted(path: Path) -> bool:
    """Return whether a tmpfs is mounted exactly at `path`."""
    return bool(_sources(path))


def _sources(path: Path) -> list[str]:
    """Return the source names of the tmpfs mounts exactly at `path`, the topmost last."""
    wanted = os.path.realpath(path)
    mounts = (line.split(" ")[:3] for line in Path("/proc/self/mounts").read_text().splitlines())
    return [
        source for source, where, kind in mounts if where.replace("\\040", " ") == wanted and kind == "tmpfs"
    ]


def ensure(path: Path) -> None:
    """Mount a tmpfs, mode 0700, at `path` unless one is there. Raises Fatal with mount's reason."""
    path.mkdir(parents=True, exist_ok=True)
    if mounted(path):
        return
    options = "mode=0700,nosuid,nodev,size=25%"
    result = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", options, _SOURCE, str(path)],
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode:
        raise Fatal(
            f"cannot mount a tmpfs at {path}, which keeps secrets off the disk: {result.stderr.strip()}"
        )


def remove(path: Path) -> None:
    """Unmount pyswarm's tmpfs and remove the directory, if they exist. A tmpfs that the system mounted is left
    alone."""
    while _sources(path)[-1:] == [_SOURCE]:
        subprocess.run(["umount", "-l", str(path)], capture_output=True, check=True)
    if path.is_dir() and not mounted(path) and not any(path.iterdir()):
        path.rmdir()


if __name__ == "__main__":
    ensure(Path(sys.argv[1]))
