"""Sets the mode of a container's tmpfs mounts.

runc before 1.1.8 (Debian 12 has 1.1.5) ignores `mode=` if the image has a directory at the target, and gives the tmpfs
that directory's mode instead.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import BindMount
from node_agent.storage import mounts


def apply(pid: int, wanted: Iterable[BindMount]) -> None:
    """Apply the `mode=` option of each tmpfs mount in `wanted` with chmod.

    Call this after the container is created and before it starts. `pid` is the container's first process.
    """
    for mount in wanted:
        modes = [option.removeprefix("mode=") for option in mount.options if option.startswith("mode=")]
        if mount.type != "tmpfs" or not modes:
            continue
        # Fails for a read-only tmpfs, which stays empty, and for a container that has already exited.
        with (
            suppress(OSError),
            mounts.path_in_root(Path(f"/proc/{pid}/root"), mount.target, directory=True) as path,
        ):
            if mounts.filesystem_type(path) == mounts.TMPFS_MAGIC:
                path.chmod(int(modes[-1], 8))
