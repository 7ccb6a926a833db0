"""Measures a disk's free space, and stops work that would use it up."""

import asyncio
import errno
import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from pyswarm.docker.human import binary_size
from pyswarm.errors import Invalid
from pyswarm.plumbing.concurrency import run_concurrently

MIB, GIB = 1 << 20, 1 << 30
_BYTES_PER_INODE = 16 * 1024
"""ext4's default ratio. It converts a limit in bytes to one in inodes."""
_FASTEST_WRITER = 4 * GIB
"""Bytes per second. The disk is measured before such a writer could reach the floor."""
_SMALL_WRITE = 4 * MIB


class NoSpace(Invalid):
    """Work was stopped because it would have filled the disk."""

    lacks_inodes = False


@dataclass(frozen=True, slots=True)
class Space:
    size: int
    inodes: int

    def covers(self, other: Space) -> bool:
        return self.size >= other.size and self.inodes >= other.inodes

    def share(self, fraction: float, limit: int) -> Space:
        """Return a fraction of this space, but at most `limit` bytes."""
        return Space(
            min(int(self.size * fraction), limit), min(int(self.inodes * fraction), limit // _BYTES_PER_INODE)
        )


@dataclass(frozen=True, slots=True)
class Disk:
    total: Space
    free: Space

    @property
    def used_fraction(self) -> float:
        """The fraction of the bytes or the inodes, whichever is higher. btrfs reports no inodes."""
        pairs = ((self.free.size, self.total.size), (self.free.inodes, self.total.inodes))
        return max((1 - free / total for free, total in pairs if total), default=0.0)


async def measure(directory: Path) -> Disk:
    """Return the disk that holds, or will hold, the directory. Like df, this omits the blocks reserved for root."""
    status = await asyncio.to_thread(
        lambda: os.statvfs(next(filter(Path.exists, (directory, *directory.parents))))
    )
    blocks = status.f_blocks - status.f_bfree + status.f_bavail
    return Disk(
        Space(blocks * status.f_frsize, status.f_files),
        Space(status.f_bavail * status.f_frsize, status.f_favail),
    )


@asynccontextmanager
async def keeping_free(directory: Path, floor: Space, activity: str) -> AsyncGenerator[None]:
    """Cancel the block and raise NoSpace once less than `floor` is free.

    Work that writes next to nothing, such as a cached build, may run down to half of the floor."""
    start = (await measure(directory)).free
    limit = Space(max(floor.size // 2, min(floor.size, start.size - _SMALL_WRITE)), floor.inodes)
    deadline, free = asyncio.timeout(None), start

    async def watch() -> None:
        nonlocal free
        while free.covers(limit):
            margin = (free.size - limit.size) / _FASTEST_WRITER
            if limit.inodes:
                margin = min(margin, (free.inodes - limit.inodes) * _BYTES_PER_INODE / _FASTEST_WRITER)
            await asyncio.sleep(min(max(margin, 0.01), 1.0))
            free = (await measure(directory)).free
        deadline.reschedule(0)

    try:
        async with deadline, run_concurrently(watch()):
            yield
    except OSError as error:  # including TimeoutError
        if not deadline.expired() and error.errno != errno.ENOSPC:
            raise
        lacks_inodes = free.inodes < limit.inodes
        amounts = (
            f"{start.inodes} inodes were free, and {floor.inodes}"
            if lacks_inodes
            else f"{binary_size(start.size)} were free, and {binary_size(floor.size)}"
        )
        failure = NoSpace(
            f"not enough space on the node's disk for the {activity}: {amounts} must stay free for services; "
            "see `pyswarm system df`, then free some space or enlarge the disk"
        )
        failure.lacks_inodes = lacks_inodes
        raise failure from None
