"""Makes a local copy of volumes that are in use, which has their state at one moment.

Most data is copied while the containers run, and the rest while they are paused. `node_agent.volumes.copy` finds the
changes. The kernel copies large files and tar the others. The copy is not synced to the disk."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.threads import in_stoppable_thread, in_thread
from node_agent.volumes import disk
from node_agent.volumes.blocks import copy_locally
from node_agent.volumes.copy import Freeze, Pass, VolumeReceiver, VolumeSender, flush
from pyswarm.errors import Invalid
from pyswarm.plumbing.concurrency import both, run_all

MIRROR = "volume"
"""The name of the copy in its directory, and of the volume in a backup."""


class Mirror:
    """The copy of one volume in `<directory>/volume`. The directory must exist, and also gets the lists of files."""

    def __init__(self, data: Path, directory: Path) -> None:
        self._data = data
        self._sender = VolumeSender(data, directory / "sent", blocks=True)
        self._receiver = VolumeReceiver(directory / MIRROR, directory / "receiving")
        self.tree = directory / MIRROR
        self.listing = self._sender.list_of("2")
        """The volume's files at the time of `copy_changes`."""

    async def copy_all(self) -> int:
        """Copy the volume while it is in use, and return `Pass.began`."""
        await self._receiver.prepare(whole=False)
        async with self._sender.prepare_pass("1") as prepared:
            await self._apply(prepared)
        if await asyncio.to_thread(disk.can_clone, self._data, self.tree.parent):
            await flush(self._data)  # a clone would wait for its file's unwritten pages during the pause
        assert prepared.began is not None, "it is no snapshot"
        return prepared.began

    async def copy_changes(self) -> None:
        """Bring the copy up to date, while the volume's containers are paused."""
        async with self._sender.prepare_pass("2", "1", in_use=False) as prepared:
            await self._apply(prepared)

    async def _apply(self, prepared: Pass) -> None:
        await in_thread((prepared.work / "gone").replace, self._receiver.gone)
        await self._receiver.remove()
        reserve = await in_thread(disk.reserve, self.tree)
        try:
            await in_stoppable_thread(
                lambda stop: copy_locally(self._data, prepared.work, self.tree, reserve, stop.is_set)
            )
        except OSError as error:
            raise Invalid(error.strerror or str(error)) from None
        # tar comes last, because it sets the times of the directories.
        read_end, write_end = os.pipe()
        with open(read_end, "rb") as archive, open(write_end, "wb") as pipe:  # noqa: ASYNC230

            async def pack() -> None:
                await self._sender.write(replace(prepared, manifests=None), pipe)
                pipe.close()

            await both(pack(), self._receiver.unpack(archive))


async def mirror(volumes: Sequence[tuple[Path, Path]], freeze: Freeze) -> None:
    """Copy volumes with one pause. `volumes` has the arguments of each `Mirror`."""
    mirrors = [Mirror(data, directory) for data, directory in volumes]
    await run_all(copy.copy_all() for copy in mirrors)
    async with freeze():
        await run_all(copy.copy_changes() for copy in mirrors)
