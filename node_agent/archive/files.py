"""Copies files into and out of containers, using an `archive_helper` subprocess."""

import asyncio
import json
import re
import socket
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from node_agent.archive import archive_helper
from node_agent.archive.container_rootfs import ContainerFiles, RootPaths, Target
from node_agent.archive.live_files import LiveFiles
from node_agent.runtime import users
from node_agent.threads import in_thread
from node_agent.volumes import disk
from pyswarm.errors import Invalid, named
from pyswarm.host.subprocesses import spawn
from pyswarm.plumbing.concurrency import filled, within

CHUNK = 512 * 1024
_PROGRAM = (
    "import sys; sys.path.append(sys.argv[1]); "
    "from node_agent.archive.archive_helper import main; sys.exit(main(sys.argv[2:]))"
)
_SOCKET = re.compile(r"[0-9a-f]{16}\.files")


class Files:
    """File operations on this node's containers."""

    def __init__(
        self, container_files: ContainerFiles, live: LiveFiles, engine_socket: Path | None = None
    ) -> None:
        """`engine_socket` is the path of the Engine API's Unix socket, if a manager on this node serves that API."""
        self._container_files = container_files
        self._live = live
        self._engine_socket = engine_socket

    async def stat(self, target: Target, path: str) -> Any:
        """Return Docker's ContainerPathStat for a path. Raises NotFound."""
        async with self._container_files.files(target) as paths:
            if paths.mounts:
                return await _run_helper(_view_with_mounts(paths), "stat", path)
            return await asyncio.to_thread(_stat_directly, paths.root, archive_helper.absolute(path))

    async def read(self, target: Target, path: str, *, bare: bool = False) -> AsyncGenerator[bytes]:
        """Yield a tar archive of a container's file or directory in chunks.

        With `bare`, the container's mounts are left out. Raises NotFound or Invalid.
        """
        async with (
            self._container_files.files(target) as paths,
            self._reading(paths, path, bare, asyncio.subprocess.PIPE) as process,
        ):
            assert process.stdout is not None, "stdout is a pipe"
            async for data in filled(process.stdout, CHUNK):
                yield data
            await _wait_for_helper(process)

    async def read_to(self, name: str, target: Target, path: str, *, bare: bool = False) -> None:
        """Send a tar archive of a container's file or directory to the Engine API server. Unlike in `read`, the
        `archive_helper` subprocess writes the archive directly to the server.

        `name` identifies the Unix socket that the server opened for this transfer.
        """
        async with self._container_files.files(target) as paths:
            with self._connect(name) as connection:
                async with self._reading(paths, path, bare, connection) as process:
                    connection.close()
                    await _wait_for_helper(process)

    @asynccontextmanager
    async def _reading(
        self, paths: RootPaths, path: str, bare: bool, output: int | socket.socket
    ) -> AsyncGenerator[asyncio.subprocess.Process]:
        """Run the subprocess that writes an archive. Files in use come from a snapshot, which is made first."""
        view = _view_without_mounts(paths) if bare else _view_with_mounts(paths)
        if bare or not paths.task or not await self._live.may_change(paths.task, paths.root, path):
            async with _helper_process(view, "read", path, output=output) as process:
                yield process
            return
        loop, (ours, theirs) = asyncio.get_running_loop(), socket.socketpair()
        with ours, theirs:
            ours.setblocking(False)
            async with self._live.scratch() as stage:
                arguments = ("read", path, str(stage), str(await in_thread(disk.reserve, stage)))
                async with _helper_process(view, *arguments, input=theirs, output=output) as process:
                    theirs.close()
                    if await loop.sock_recv(ours, 1):
                        async with self._live.frozen(paths.task, path):
                            await loop.sock_sendall(ours, b"!")
                            await loop.sock_recv(ours, 1)
                    yield process

    async def write_from(
        self, name: str, target: Target, path: str, *, options: Sequence[str], owner: str = ""
    ) -> None:
        """Extract a tar archive from the Engine API server into a container. Unlike in `write`, the `archive_helper`
        subprocess reads the archive directly from the server.

        `name` identifies the Unix socket that the server opened for this transfer.
        """
        async with self._container_files.files(target) as paths:
            arguments = ("write", path, *options, *_owner(paths, owner), "handed-over")
            with self._connect(name) as connection:
                async with _helper_process(_view_with_mounts(paths), *arguments, input=connection) as process:
                    connection.close()
                    await _wait_for_helper(process)

    def _connect(self, name: str) -> socket.socket:
        """Connect to the Unix socket that the Engine API server opened for one archive transfer.

        `name` is the socket's file name, in the same directory as the server's main socket. Raises Invalid if `name` is
        not a transfer socket's name, or if the connection fails.
        """
        if self._engine_socket is None or not _SOCKET.fullmatch(name):
            raise Invalid(f"cannot copy files: there is no transfer socket {name!r}")
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * CHUNK)
            connection.connect(str(self._engine_socket.with_name(name)))
        except OSError as error:
            connection.close()
            raise Invalid(
                f"cannot copy files: cannot connect to the transfer socket {name!r}: {error}"
            ) from None
        return connection

    async def write(
        self,
        target: Target,
        path: str,
        pieces: AsyncIterator[bytes],
        *,
        options: Sequence[str],
        owner: str = "",
    ) -> None:
        """Extract a tar archive into a directory of a container.

        `options` are passed to the `write` command of the `archive_helper` subprocess, which does the extraction.
        `owner` is the container user who will own the files. Raises NotFound or Invalid.
        """
        async with (
            self._container_files.files(target) as paths,
            _helper_process(
                _view_with_mounts(paths), "write", path, *options, *_owner(paths, owner)
            ) as process,
        ):
            assert process.stdin is not None, "stdin is a pipe"
            try:
                async for piece in pieces:
                    process.stdin.write(piece)
                    await process.stdin.drain()
            except ConnectionError:
                pass  # the helper has failed; `_wait_for_helper` raises its error
            finally:
                process.stdin.close()
                await within(1.0, process.wait())  # lets an interrupted helper remove its partial file
            await _wait_for_helper(process)


def _owner(paths: RootPaths, name: str) -> Sequence[str]:
    """Look up the user `name` in the container, and return the `owner=UID:GID` argument for the `archive_helper`
    subprocess. Returns no argument if `name` is empty. Raises Invalid.
    """
    if not name:
        return ()
    user = users.in_root(str(paths.root), name)
    return (f"owner={user.uid}:{user.gid}",)


def _stat_directly(root: Path, path: str) -> Any:
    """Stat a path in a container from this process, without starting the `archive_helper` subprocess.

    This works only if the container's mounts do not have to be set up first. It saves time, because every `docker cp`
    starts with a stat.
    """
    try:
        return archive_helper.describe(path, root)
    except OSError as error:
        refused = archive_helper.to_client_error(error, path)
        raise named(refused.name, str(refused)) from None


def _view_with_mounts(paths: RootPaths) -> dict[str, Any]:
    """Describe the container's file system for the `archive_helper` subprocess: the root directory and all mounts. The
    result becomes the subprocess's first argument, as JSON.
    """
    mounts = [
        (mount.source, mount.target, not {"ro", "rro"}.isdisjoint(mount.options)) for mount in paths.mounts
    ]
    return {"root": str(paths.root), "mounts": mounts}


def _view_without_mounts(paths: RootPaths) -> dict[str, Any]:
    """Describe the container's root file system, without its mounts, for the `archive_helper` subprocess. The result
    becomes the subprocess's first argument, as JSON.
    """
    return {"root": str(paths.layered)}


async def _run_helper(view: dict[str, Any], *arguments: str) -> Any:
    async with _helper_process(view, *arguments) as process:
        assert process.stdout is not None, "stdout is a pipe"
        output = await process.stdout.read()
        await _wait_for_helper(process)
        return json.loads(output)


@asynccontextmanager
async def _helper_process(
    view: dict[str, Any],
    *arguments: str,
    input: int | socket.socket = asyncio.subprocess.PIPE,
    output: int | socket.socket = asyncio.subprocess.PIPE,
) -> AsyncGenerator[asyncio.subprocess.Process]:
    packages = str(Path(archive_helper.__file__).resolve().parents[2])
    async with spawn(
        *(sys.executable, "-I", "-S", "-c", _PROGRAM, packages, json.dumps(view), *arguments),
        stdin=input if isinstance(input, int) else input.fileno(),
        stdout=output if isinstance(output, int) else output.fileno(),
    ) as process:
        yield process


async def _wait_for_helper(process: asyncio.subprocess.Process) -> None:
    """Wait for the `archive_helper` subprocess to exit, and raise the error that it reported, if any."""
    assert process.stderr is not None, "stderr is a pipe"
    stderr = await process.stderr.read()
    if await process.wait() == 0:
        return
    try:
        error = json.loads(stderr)
        raise named(error["name"], error["text"])
    except ValueError:
        raise Invalid(
            f"cannot access the container's files: {stderr.decode(errors='replace')[-300:]}"
        ) from None
