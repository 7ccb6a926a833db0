"""Sets the mode of a container's tmpfs mounts.

runc before 1.1.8 (Debian 12 has 1.1.5) ignores `mode=` if the image has a directory at the target, and gives the tmpfs
that directory's mode instead. Without `mode=`, that is the right mode, but Debian 12's crun does not use it.
"""

import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from node_agent.interfaces import BindMount
from node_agent.storage import confined, mounts
from pyswarm.host.statfs import filesystem_type


def with_image_mode(mount: BindMount, rootfs: Path) -> BindMount:
    """Give a tmpfs mount without `mode=` the mode of the image's directory at its target, if there is one."""
    if mount.type == "tmpfs" and not any(option.startswith("mode=") for option in mount.options):
        with suppress(OSError), confined.path_in_root(rootfs, mount.target, directory=True) as path:
            return replace(mount, options=(*mount.options, f"mode={stat.S_IMODE(path.stat().st_mode):o}"))
    return mount


def wanted(container_mounts: Iterable[BindMount]) -> Mapping[str, int]:
    """Return the `mode=` option of each tmpfs mount that has one, by target."""
    return {
        mount.target: int(option.removeprefix("mode="), 8)
        for mount in container_mounts
        for option in mount.options
        if mount.type == "tmpfs" and option.startswith("mode=")
    }


def apply(pid: int, modes: Mapping[str, int]) -> None:
    """Apply the modes that `wanted` returned with chmod.

    Call this after the container is created and before it starts. `pid` is the container's first process.
    """
    for target, mode in modes.items():
        # Fails for a read-only tmpfs, which stays empty, and for a container that has already exited.
        with (
            suppress(OSError),
            confined.path_in_root(Path(f"/proc/{pid}/root"), target, directory=True) as path,
        ):
            if filesystem_type(path) == mounts.TMPFS_MAGIC:
                path.chmod(mode)
