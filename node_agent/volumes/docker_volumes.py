"""Copies volumes between pyswarm and the Docker daemon on the same machine, for `pyswarm migrate`.

The copies are incremental (see `node_agent.volumes.copy`). Nothing here deletes or overwrites the files of a Docker
volume. When migrating back to Docker, the data is copied into a new Docker volume, called the spare volume. The spare
volume and the original Docker volume then exchange their directories, so the spare one ends up with Docker's original
data.
"""

import asyncio
from collections import defaultdict
from contextlib import aclosing
from pathlib import Path
from urllib.parse import quote

from node_agent.storage import mounts
from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.copy import VolumeReceiver, VolumeSender, digest, flush
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.store import check_name, empty_directory, remove_tree
from node_agent.volumes.uses import VolumeUses
from pyswarm.api import node_commands as ask
from pyswarm.docker import dockerd
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Invalid


class DockerVolumes:
    def __init__(self, root: Path, moves: VolumeMoves, uses: VolumeUses) -> None:
        """Set up copying of volumes between pyswarm and the local Docker daemon. `root` is the directory of the node's
        pyswarm volumes."""
        self._root = root
        self._moves = moves
        self._uses = uses
        self._locks = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """One lock per Docker volume, so that an interrupted transfer has finished before the next one begins."""

    async def copy_in(self, request: ask.ImportDockerVolume) -> ask.Nothing:
        """Copy a volume of the local Docker daemon into pyswarm, in full or incrementally. Docker's volume is only
        read.

        The copy is stored next to the current data of the pyswarm volume `request.name`, and does not yet replace that
        data.
        """
        async with self._locks[request.docker_name]:
            source = await _directory(request.socket, request.docker_name)
            if request.final:
                await _require_unused(request.socket, request.docker_name)
            if not request.since:
                await self._moves.make_space(request.name, await disk.usage(source))
            notes = await self._notes(request.name, fresh=not request.since)
            sender = VolumeSender(source, notes / "sent", blocks=True)
            async with aclosing(
                sender.send(request.number, request.since, in_use=not request.final)
            ) as pieces:
                await self._moves.receive(request.name, request.number, request.since, pieces, blocks=True)
            if request.final:
                if await digest(source) != await self._moves.digest(request.name, arriving=True):
                    raise Conflict(_DIFFERS.format(request.docker_name))
                await _require_unused(request.socket, request.docker_name)
                await asyncio.to_thread(remove_tree, notes)
        return {}

    async def is_same(self, request: ask.CompareDockerVolume) -> bool:
        """Return whether the files of this node's volume have the same metadata as those of the Docker volume."""
        theirs = await digest(await _directory(request.socket, request.docker_name))
        try:
            return theirs == await digest(await in_thread(self._moves.data, request.name))
        except Invalid:  # a file vanished while it was listed
            return False

    async def copy_out(self, request: ask.ExportDockerVolume) -> int:
        """Copy a pyswarm volume, in full or incrementally, into a temporary Docker volume (`request.spare`). Returns
        the inode number of the temporary volume's directory.

        The original Docker volume is not changed yet: the method `swap` later exchanges the contents of the two Docker
        volumes.
        """
        async with self._locks[request.docker_name]:
            source = await in_thread(self._moves.data, request.name)
            await _require_unused(request.socket, request.docker_name)
            if request.final and (users := await in_thread(self._uses.users_of, request.name)):
                raise Conflict(f"volume {request.name} is in use on this node by {', '.join(users)}")
            target = await _create_spare(request.socket, request.docker_name, request.spare)
            if not request.since:
                await asyncio.to_thread(empty_directory, target)
                await in_thread(
                    disk.require_space,
                    target,
                    await disk.usage(source),
                    "the copy in Docker's data directory",
                )
            notes = await self._notes(request.name, fresh=not request.since)
            sender = VolumeSender(source, notes / "sent", blocks=True)
            receiver = VolumeReceiver(target, notes / "receiving", blocks=True)
            async with aclosing(
                sender.send(request.number, request.since, in_use=not request.final)
            ) as pieces:
                await receiver.receive(pieces, whole=not request.since)
            if request.final:
                if await digest(source) != await digest(target):
                    raise Conflict(_DIFFERS.format(request.name))
                await asyncio.to_thread(remove_tree, notes)
            return (await in_thread(target.stat)).st_ino

    async def swap(self, request: ask.SwapDockerVolume) -> ask.Nothing:
        """Exchange the contents of a Docker volume with those of the spare volume that `copy_out` filled. Does nothing
        if an earlier attempt already exchanged them.
        """
        async with self._locks[request.docker_name]:
            volume = await _directory(request.socket, request.docker_name)
            if (await in_thread(volume.stat)).st_ino != request.inode:
                spare = await _directory(request.socket, request.spare)
                if (await in_thread(spare.stat)).st_ino != request.inode:
                    raise Conflict(
                        f"Docker's volume {request.spare} is not the copy that pyswarm made of "
                        f"{request.docker_name}"
                    )
                await _require_unused(request.socket, request.docker_name)
                try:
                    mounts.exchange(spare, volume)
                except OSError as error:
                    raise Invalid(
                        f"cannot swap the volume directories {spare} and {volume}: {error.strerror}"
                    ) from None
            await flush(volume)
        return {}

    async def _notes(self, name: str, *, fresh: bool) -> Path:
        """Return the directory for the records of a volume's past transfers."""
        notes = self._root / f".{check_name(name)}.docker"
        if fresh:
            await asyncio.to_thread(remove_tree, notes)
        await in_thread(notes.mkdir, mode=0o700, parents=True, exist_ok=True)
        return notes


_DIFFERS = (
    "the copy of volume {} differs from the original: check whether another program writes to the "
    "volume's directory"
)


async def _directory(socket: str, name: str) -> Path:
    """Return the directory of a Docker volume. Raises NotFound if there is no such volume, and Invalid if it is not a
    plain local directory (an NFS volume, for example)."""
    found = await dockerd.call(socket, "GET", f"/volumes/{quote(name, safe='')}")
    path = Path(found["Mountpoint"])
    if (
        found["Driver"] != "local"
        or (found.get("Options") or {}).get("device")
        or not await in_thread(path.is_dir)
    ):
        raise Invalid(f"Docker's volume {name} is not a directory on this machine")
    return path.resolve()


async def _create_spare(socket: str, name: str, spare: str) -> Path:
    """Create the temporary Docker volume `spare`, and return its directory. It receives the data of the volume `name`
    during a migration from pyswarm back to Docker.

    Raises Conflict if an unrelated Docker volume is already named `spare`.
    """
    created = await dockerd.call(
        socket, "POST", "/volumes/create", {"Name": spare, "Labels": {KEPT_OF: name}}
    )
    if (created.get("Labels") or {}).get(KEPT_OF) != name:
        raise Conflict(
            f"Docker already has a volume {spare}, and pyswarm needs that name for its copy of volume {name}: "
            f"save the data of {spare} elsewhere, then remove that volume"
        )
    await _require_unused(socket, spare)
    return await _directory(socket, spare)


async def _require_unused(socket: str, name: str) -> None:
    """Raise Conflict if a running Docker container can write to the volume."""
    for container in await dockerd.call(socket, "GET", dockerd.filtered("/containers/json", volume=name)):
        if any(mount.get("Name") == name and mount["RW"] for mount in container["Mounts"]):
            raise Conflict(
                f"Docker's container {container['Names'][0].lstrip('/')} is running with the volume {name}: stop it"
            )
