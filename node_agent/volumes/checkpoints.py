"""Copies volumes that are in use into kept volumes on the same disk, unless that would cost too much."""

import asyncio
import shutil
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.copy import Freeze, flush
from node_agent.volumes.mirror import MIRROR, mirror
from node_agent.volumes.programs import shell
from node_agent.volumes.store import LocalVolume, VolumeStore, remove_tree
from pyswarm.docker.human import decimal_size
from pyswarm.errors import Invalid, NoSpace
from pyswarm.host import durable, full_disk
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.volumes.kept_data import kept_labels

MAX_PAUSE = 10.0
"""Seconds for which a checkpoint may freeze containers."""
_MEASURE = r"""
limit=$1; shift
{ find "$@" -ignore_readdir_race -xdev -printf '%b\n' || true; } |
    awk -v limit="$limit" '{ blocks += $1 } NR > limit { exit } END { printf "%d %.0f", NR, blocks * 512 }'
"""
"""A script that prints the number of files and their bytes on disk. It stops counting beyond a limit."""


async def require_room(
    root: Path, names: list[str], *, max_files: int, max_bytes: int, is_last_resort: bool = False
) -> None:
    """Raise NoSpace unless these volumes are within the limits, and their copies would leave the disk enough room.

    `max_bytes` applies only if the files' content has to be copied."""
    store = VolumeStore(root)
    directories = await in_thread(_locate, store, names)
    files, size = map(int, (await shell(_MEASURE, str(max_files), *directories)).split())
    if files > max_files:
        raise NoSpace(f"more than {max_files:,} files would take too long to copy")
    if size > max_bytes and not all(
        [await asyncio.to_thread(disk.can_clone, data, root) for data in directories]
    ):
        raise NoSpace(
            f"{decimal_size(size)} would take too long to copy: the limit is {decimal_size(max_bytes)}, unless the "
            "node keeps its volumes on XFS or btrfs"
        )
    # A clone takes its full size once a migration has rewritten the original, which needs as much room again for that.
    usage = await in_thread(shutil.disk_usage, root)
    margin = full_disk.wanted_free(usage.total)
    need = 2 * size + margin
    if is_last_resort:  # most migrations rewrite little, and a stack's last restore point gives way late
        need = size + min(margin, size + full_disk.reserved_for_services(usage.total))
    if need > usage.free:
        raise NoSpace(
            f"a copy of {decimal_size(size)} needs {decimal_size(need)} of free disk space, and the node has "
            f"{decimal_size(usage.free)}"
        )


async def copy_volumes(root: Path, copies: Mapping[str, str], freeze: Freeze) -> float:
    """Create a kept volume for each volume, all from one snapshot, and return its time. `copies` has their names, by
    the volumes' names."""
    store, times = VolumeStore(root), list[float]()
    scratch = root / f".{RandomIds().new_id()}.backup"  # a restarted agent removes such directories
    try:
        for name in copies:
            await in_thread((scratch / name).mkdir, mode=0o700, parents=True)
        directories = await in_thread(_locate, store, copies)
        await mirror(
            [(data, scratch / name) for data, name in zip(directories, copies, strict=True)],
            partial(_briefly, freeze, times.append),
        )
        await flush(scratch)
        await unbroken(asyncio.to_thread(_keep, store, scratch, copies))
        return times[-1]
    finally:
        await unbroken(asyncio.to_thread(remove_tree, scratch))


@asynccontextmanager
async def _briefly(freeze: Freeze, note_time: Callable[[float], None]) -> AsyncGenerator[None]:
    async with freeze() as saved_at:
        note_time(saved_at or SystemClock().now())
        try:
            async with asyncio.timeout(MAX_PAUSE):
                yield
        except TimeoutError:
            raise Invalid(f"the copy would freeze the services for more than {MAX_PAUSE:g} s") from None


def _locate(store: VolumeStore, names: Iterable[str]) -> list[Path]:
    return [store.attach(store.get(name)) for name in names]


def _keep(store: VolumeStore, scratch: Path, copies: Mapping[str, str]) -> None:
    for name, kept in copies.items():
        store.data(kept).parent.mkdir()
        durable.rename(scratch / name / MIRROR, store.data(kept))
        store.create(
            LocalVolume(name=kept, labels=kept_labels(name, "checkpoint"), created=SystemClock().now())
        )
