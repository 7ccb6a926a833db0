"""Copies volumes between this node and the Docker daemon on its machine, in the passes of `node_agent.volumes.copy`.

Nothing here deletes or overwrites the files of a Docker volume. On the way back, the data is copied into a new *spare*
volume, and the two exchange their directories, so that the spare one keeps what Docker had."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import aclosing
from pathlib import Path
from urllib.parse import quote

from node_agent.storage import mounts
from node_agent.storage.task_storage import Storage
from node_agent.volumes import disk
from node_agent.volumes.copy import VolumeReceiver, VolumeSender, digest, flush
from node_agent.volumes.store import check_name, empty_directory, remove_tree
from pyswarm.api import node_commands as ask
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Invalid
from pyswarm.remote import dockerd


class DockerVolumes:
    def __init__(self, root: Path, storage: Storage) -> None:
        """`root` is the directory of the node's volumes."""
        self._root = root
        self._storage = storage
        self._turns = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """One lock per Docker volume, so that an interrupted pass has ended before the next begins."""

    async def copy_in(self, asked: ask.ImportDockerVolume) -> ask.Nothing:
        """See `ImportDockerVolume`."""
        moves = self._storage.moves
        async with self._turns[asked.docker_name]:
            source = await _directory(asked.socket, asked.docker_name)
            if asked.final:
                await _require_unused(asked.socket, asked.docker_name)
            if not asked.since:
                await moves.make_space(asked.name, await disk.usage(source))
            notes = await self._notes(asked.name, fresh=not asked.since)
            sender = VolumeSender(source, notes / "sent", blocks=True)
            async with aclosing(sender.send(asked.number, asked.since, in_use=not asked.final)) as pieces:
                await moves.receive(asked.name, asked.number, asked.since, pieces, blocks=True)
            if asked.final:
                if await digest(source) != await moves.digest(asked.name, arriving=True):
                    raise Conflict(_DIFFERS.format(asked.docker_name))
                await _require_unused(asked.socket, asked.docker_name)
                await asyncio.to_thread(remove_tree, notes)
        return {}

    async def is_same(self, asked: ask.CompareDockerVolume) -> bool:
        """See `CompareDockerVolume`."""
        theirs = await digest(await _directory(asked.socket, asked.docker_name))
        try:
            return theirs == await digest(self._storage.moves.data(asked.name))
        except Invalid:  # a file vanished while it was listed
            return False

    async def copy_out(self, asked: ask.ExportDockerVolume) -> int:
        """See `ExportDockerVolume`."""
        async with self._turns[asked.docker_name]:
            source = self._storage.moves.data(asked.name)
            await _require_unused(asked.socket, asked.docker_name)
            if asked.final and (users := self._storage.uses.of(asked.name)):
                raise Conflict(f"volume {asked.name} is in use here by {', '.join(users)}")
            target = await _spare(asked.socket, asked.docker_name, asked.spare)
            if not asked.since:
                await asyncio.to_thread(empty_directory, target)
                disk.require_space(target, await disk.usage(source), "the copy in Docker's data directory")
            notes = await self._notes(asked.name, fresh=not asked.since)
            sender = VolumeSender(source, notes / "sent", blocks=True)
            receiver = VolumeReceiver(target, notes / "receiving", blocks=True)
            async with aclosing(sender.send(asked.number, asked.since, in_use=not asked.final)) as pieces:
                await receiver.receive(pieces, whole=not asked.since)
            if asked.final:
                if await digest(source) != await digest(target):
                    raise Conflict(_DIFFERS.format(asked.name))
                await asyncio.to_thread(remove_tree, notes)
            return target.stat().st_ino

    async def swap(self, asked: ask.SwapDockerVolume) -> ask.Nothing:
        """See `SwapDockerVolume`."""
        async with self._turns[asked.docker_name]:
            volume = await _directory(asked.socket, asked.docker_name)
            if volume.stat().st_ino != asked.inode:
                spare = await _directory(asked.socket, asked.spare)
                if spare.stat().st_ino != asked.inode:
                    raise Conflict(f"Docker's volume {asked.spare} is not the copy that was made for it")
                await _require_unused(asked.socket, asked.docker_name)
                try:
                    mounts.exchange(spare, volume)
                except OSError as error:
                    raise Invalid(f"cannot exchange {spare} and {volume}: {error.strerror}") from None
            await flush(volume)
        return {}

    async def _notes(self, name: str, *, fresh: bool) -> Path:
        """Return the directory for the records of a volume's passes."""
        notes = self._root / f".{check_name(name)}.docker"
        if fresh:
            await asyncio.to_thread(remove_tree, notes)
        notes.mkdir(mode=0o700, parents=True, exist_ok=True)
        return notes


_DIFFERS = "the copy of volume {} differs from it: check whether another program writes to its directory"


async def _directory(socket: str, name: str) -> Path:
    """Return the directory of a Docker volume. Raises NotFound, or Invalid if its content is stored elsewhere."""
    found = await dockerd.call(socket, "GET", f"/volumes/{quote(name, safe='')}")
    path = Path(found["Mountpoint"])
    if found["Driver"] != "local" or (found.get("Options") or {}).get("device") or not path.is_dir():
        raise Invalid(f"Docker's volume {name} is not a directory on this machine")
    return path.resolve()


async def _spare(socket: str, name: str, spare: str) -> Path:
    """Create the spare volume, and return its directory. Raises Conflict if the name belongs to another volume."""
    made = await dockerd.call(socket, "POST", "/volumes/create", {"Name": spare, "Labels": {KEPT_OF: name}})
    if (made.get("Labels") or {}).get(KEPT_OF) != name:
        raise Conflict(f"Docker already has a volume {spare}, which was not made for {name}")
    await _require_unused(socket, spare)
    return await _directory(socket, spare)


async def _require_unused(socket: str, name: str) -> None:
    """Raise Conflict if a running Docker container can write to the volume."""
    for container in await dockerd.call(socket, "GET", dockerd.filtered("/containers/json", volume=name)):
        if any(each.get("Name") == name and each["RW"] for each in container["Mounts"]):
            raise Conflict(
                f"Docker's container {container['Names'][0].lstrip('/')} is running with the volume {name}: stop it"
            )
