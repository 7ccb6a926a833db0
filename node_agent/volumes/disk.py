"""The file system that holds the node's volumes: its free space, its type, and whether it has reflinks."""

import asyncio
import fcntl
import os
import tempfile
from contextlib import suppress
from pathlib import Path

from node_agent.threads import in_thread
from node_agent.volumes.blocks import FICLONE
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.programs import shell
from pyswarm.docker.human import decimal_size
from pyswarm.errors import NoSpace
from pyswarm.host import full_disk


def reserve(directory: Path) -> int:
    """Return the number of bytes on this file system that are reserved for services. Volume replicas, snapshots and
    backups must leave that much space free."""
    disk = os.statvfs(directory)
    return full_disk.reserved_for_services(disk.f_blocks * disk.f_frsize)


def available(directory: Path) -> int:
    """Return the free bytes beyond those that are reserved for services, which may be negative."""
    disk = os.statvfs(directory)
    return disk.f_bavail * disk.f_frsize - reserve(directory)


def is_nearly_full(directory: Path) -> bool:
    """Return whether no more than the space that is reserved for services is left, or no inodes."""
    return available(directory) <= 0 or full_disk.is_full(directory)


def require_space(directory: Path, need: int, purpose: str) -> None:
    """Raise NoSpace unless `need` bytes can be written without using the free space that is reserved for services."""
    disk = os.statvfs(directory)
    free, reserved = disk.f_bavail * disk.f_frsize, reserve(directory)
    if need > free - reserved:
        raise NoSpace(
            f"No space left for {purpose}: {decimal_size(need)} needed, {decimal_size(free)} free, "
            f"{decimal_size(reserved)} of that reserved for services"
        )


async def make_space(directory: Path, need: int, purpose: str, kept: KeptVolumes | None) -> None:
    """Make sure that `need` bytes can be written, letting restore points give way if that frees enough.

    Raises NoSpace otherwise.
    """
    short = need - await in_thread(available, directory)
    if short > 0 and kept is not None:
        sizes = [await usage(data) for data in await asyncio.to_thread(kept.list_dispensable_data)]
        if sum(sizes) >= short:
            await asyncio.to_thread(kept.make_room, need)
    await in_thread(require_space, directory, need, purpose)


async def usage(directory: Path) -> int:
    """Return the bytes that a tree takes on its disk. Files may vanish meanwhile."""
    script = 'du --summarize --one-file-system --block-size=1 "$1" 2>/dev/null | cut -f1 || true'
    return int((await shell(script, directory)).strip() or 0)


def has_reflinks(directory: Path) -> bool:
    """Return whether two files in the directory can share their blocks."""
    if not directory.exists():  # the node has no volumes yet
        directory = directory.parent
    with (
        suppress(OSError),
        tempfile.TemporaryFile(dir=directory, buffering=0) as original,
        tempfile.TemporaryFile(dir=directory) as clone,
    ):
        original.write(b"x")
        fcntl.ioctl(clone, FICLONE, original.fileno())
        return True
    return False


def can_clone(source: Path, directory: Path) -> bool:
    """Return whether copies in `directory` can share the blocks of the files in `source`."""
    return source.stat().st_dev == directory.stat().st_dev and has_reflinks(directory)


def filesystem_type(directory: Path) -> str:
    """Return the type of the directory's file system, such as `ext4`."""
    path, found = directory.resolve(), ("", "unknown")
    for line in Path("/proc/self/mounts").read_text(errors="replace").splitlines():
        _, point, kind, *_ = line.split(" ")
        if path.is_relative_to(point) and len(point) >= len(found[0]):
            found = (point, kind)
    return found[1]
