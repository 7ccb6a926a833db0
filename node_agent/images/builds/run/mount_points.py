"""Keeps the mount points that the OCI runtime creates out of a step's layer. Blocking."""

import os
import stat
from collections.abc import Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from node_agent.images.builds.copy.paths import file_type, reporting_paths_in, resolve
from node_agent.images.builds.layers.overlay import attribute_prefix
from node_agent.storage import confined


class DirectoryMetadata(NamedTuple):
    """Shows whether a step has changed a directory. As in BuildKit, times do not count."""

    mode: int
    uid: int
    gid: int
    attributes: Mapping[str, bytes]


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


def describe_etc(root: Path) -> DirectoryMetadata | None:
    """Return the metadata of /etc in a mounted snapshot or an upper directory, if it is a directory."""
    etc = root / "etc"
    if file_type(str(etc)) != stat.S_IFDIR:
        return None
    copy_marks = {f"{attribute_prefix()}origin", f"{attribute_prefix()}impure"}
    attributes = {name: os.getxattr(etc, name) for name in os.listxattr(etc) if name not in copy_marks}
    status = etc.stat()
    return DirectoryMetadata(status.st_mode, status.st_uid, status.st_gid, attributes)


def remove_unchanged_etc(upper: Path, before: DirectoryMetadata | None) -> None:
    """Remove /etc from an unmounted upper directory if only mount points such as /etc/hosts have put it there.

    Otherwise a step that changes nothing would add a layer to the image."""
    etc = upper / "etc"
    if before is not None and describe_etc(upper) == before and not any(etc.iterdir()):
        etc.rmdir()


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
