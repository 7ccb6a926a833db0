"""Keeps the mount points that the OCI runtime creates out of a step's layer. Blocking."""

from __future__ import annotations

import os
import stat
from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress
from pathlib import Path

from node_agent.images.builds.copy.paths import reporting_paths_in, resolve
from node_agent.storage import confined


@contextmanager
def removing_mount_points(root: Path, targets: Iterable[str]) -> Generator[None]:
    """After the block, remove the targets and their parents that were missing before it, if they are empty."""
    with reporting_paths_in(root):
        missing = {path for target in targets for path in _missing_paths(root, target)}
    yield
    for path in sorted(missing, reverse=True):  # children first
        with confined.located(root, str(path)) as located:
            if located is not None:
                _remove_if_empty(located)


def _missing_paths(root: Path, target: str) -> list[Path]:
    """Return the paths that a mount creates. The runtime follows dangling links, as /etc/resolv.conf can be."""
    resolved = Path(resolve(root, target)).relative_to(root)
    return [path for path in (resolved, *resolved.parents) if not os.path.lexists(root / path)]


def _remove_if_empty(path: Path) -> None:
    parent = path.parent.stat()
    with suppress(OSError):  # it was not created, or the step has put files into it
        status = path.lstat()
        if stat.S_ISDIR(status.st_mode):
            path.rmdir()
        elif status.st_size == 0:
            path.unlink()
        os.utime(path.parent, ns=(parent.st_atime_ns, parent.st_mtime_ns))
