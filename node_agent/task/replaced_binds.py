"""Finds the bind mounts whose source is no longer the file or directory that a container has. Blocking."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node_agent.storage import confined
from pyswarm.rules.data.mounts import file_binds
from pyswarm.specs import Mount


def replaced_sources(root: Path, mounts: Iterable[Mount]) -> list[str]:
    """Return the sources that differ from what is mounted below a container's `root`."""
    replaced: list[str] = []
    for mount in (mount for mount in file_binds(mounts) if "{{" not in mount.source):
        with suppress(OSError), confined.path_in_root(root, mount.target) as mounted:
            if not Path(mount.source).exists() or not mounted.samefile(mount.source):
                replaced.append(mount.source)
    return replaced
