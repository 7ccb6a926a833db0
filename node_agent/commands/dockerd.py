"""Node commands with which `pyswarm migrate` accesses the Docker daemon on the same machine.

Only administrators may send them.
"""

import asyncio
import hashlib
import json
import os
import stat
import tempfile
from contextlib import aclosing
from pathlib import Path
from urllib.parse import quote

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.store.library import Library
from node_agent.images.transfer.archive import Archives
from node_agent.storage import confined
from node_agent.threads import entered, in_thread
from node_agent.volumes.docker_volumes import DockerVolumes
from pyswarm.api import node_commands as ask
from pyswarm.docker import dockerd
from pyswarm.errors import Conflict, Invalid
from pyswarm.host import presence
from pyswarm.rules.validate import MAX_SECRET


class DockerCommands:
    def __init__(self, state: Path, library: Library, archives: Archives, volumes: DockerVolumes) -> None:
        """Create the handlers. `state` is the agent's state directory."""
        self._scratch = state / "scratch"
        self._library = library
        self._archives = archives
        self._volumes = volumes

    def handlers(self) -> Handlers:
        return {
            **on(ask.CallDocker, self._call),
            **on(ask.ImportDockerImage, self._import_image),
            **on(ask.ReadDockerSecret, self._read_secret),
            **on(ask.CompareDockerBinds, self._compare_binds),
            **on(ask.ImportDockerVolume, lambda request, _: self._volumes.copy_in(request)),
            **on(ask.CompareDockerVolume, lambda request, _: self._volumes.is_same(request)),
            **on(ask.ExportDockerVolume, lambda request, _: self._volumes.copy_out(request)),
            **on(ask.SwapDockerVolume, lambda request, _: self._volumes.swap(request)),
        }

    async def _call(self, request: ask.CallDocker, exchange: Exchange) -> ask.Nothing:
        body = json.loads(request.body or "null")
        async with aclosing(dockerd.stream(request.socket, request.method, request.path, body)) as response:
            async for data in response:
                await exchange.send(data)
        return {}

    async def _import_image(self, request: ask.ImportDockerImage, exchange: Exchange) -> ask.Nothing:
        await in_thread(self._scratch.mkdir, parents=True, exist_ok=True)
        saved = dockerd.stream(request.socket, "GET", f"/images/{quote(request.id, safe=':')}/get")
        try:
            async with entered(
                lambda: tempfile.NamedTemporaryFile(dir=self._scratch, prefix="docker-", suffix=".tar")
            ) as file:
                async with aclosing(saved):
                    async for data in saved:
                        await asyncio.to_thread(file.write, data)
                await in_thread(file.flush)
                async with self._library.ownership.adding():
                    loaded = await self._archives.load(Path(file.name), ())
                    await self._library.ownership.give_to_user(loaded)
        except OSError as error:
            raise Invalid(f"cannot save image {request.name} in {self._scratch}: {error.strerror}") from None
        await self._library.tag(loaded[0], request.name)
        return {}

    async def _read_secret(self, request: ask.ReadDockerSecret, exchange: Exchange) -> ask.Nothing:
        state = await _container_state(request.socket, request.container)
        if not state["Running"]:
            raise Conflict(
                f"Docker container {request.container[:12]} is no longer running, so its secrets cannot be read"
            )
        await exchange.send(await asyncio.to_thread(read_secret, state["Pid"], request.path))
        return {}

    async def _compare_binds(self, request: ask.CompareDockerBinds, exchange: Exchange) -> ask.BindStates:
        if len(request.sources) != len(request.targets):
            raise Invalid("each bind source needs one target")
        pid = (await _container_state(request.socket, request.container))["Pid"]
        states: list[ask.BindState] = [
            await asyncio.to_thread(compare_bind, pid, source, target)
            for source, target in zip(request.sources, request.targets, strict=True)
        ]
        return {"pid": pid, "states": states}


async def _container_state(socket: str, container: str) -> dockerd.Json:
    return (await dockerd.call(socket, "GET", f"/containers/{quote(container, safe='')}/json"))["State"]


def compare_bind(pid: int, source: str, target: str) -> ask.BindState:
    """Compare a bind mount's `source` with what the container of the process `pid` has at `target`.

    A replaced source counts as the same if the container has nothing that it lacks: an equal or empty file, an empty
    directory, a socket or a device. Raises Invalid if either cannot be read.
    """
    try:
        if not presence.exists(Path(source)):
            return "missing"
        if not pid or not target:
            return "same"
        with confined.path_in_root(Path(f"/proc/{pid}/root"), target) as mounted:
            if mounted.samefile(source):
                return "same"
            if mounted.is_dir():
                return "same" if Path(source).is_dir() and not any(mounted.iterdir()) else "other-directory"
            if Path(source).is_dir():
                return "other-file"
            if not mounted.is_file() or not mounted.stat().st_size:
                return "same"
            with confined.holding(os.open(source, os.O_PATH)) as current:
                return "same" if _has_same_content(mounted, current) else "other-file"
    except FileNotFoundError:  # the container has exited, or no longer has the mount
        return "same"
    except OSError as error:
        raise Invalid(f"cannot compare {source} with {target}: {os.strerror(error.errno or 0)}") from None


def _has_same_content(first: Path, second: Path) -> bool:
    """Compare a pinned regular file with another pinned path."""
    if not second.is_file() or first.stat().st_size != second.stat().st_size:
        return False
    with confined.open_regular(first) as one, confined.open_regular(second) as other:
        return hashlib.file_digest(one, "sha256").digest() == hashlib.file_digest(other, "sha256").digest()


def read_secret(pid: int, path: str) -> bytes:
    """Read a secret file from the container of the process `pid`.

    No program from the image is run, and symlinks cannot lead out of the container. Raises Invalid unless the
    path is a regular file within the size limit of a secret.
    """
    try:
        with confined.path_in_root(Path(f"/proc/{pid}/root"), path) as file:
            found = file.stat()
            if not stat.S_ISREG(found.st_mode) or found.st_size > MAX_SECRET:
                raise Invalid(
                    f"{path} in the container is not a secret: it is not a regular file, or it is too large"
                )
            with confined.open_regular(file) as secret:
                return secret.read(MAX_SECRET)
    except OSError as error:
        raise Invalid(f"cannot read {path} in the container: {os.strerror(error.errno or 0)}") from None
