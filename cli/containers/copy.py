"""`pyswarm cp`: copies files between a container and this machine, by the rules of `docker cp`.

The node's agent reads and writes the container's files, so the image needs no programs."""

import asyncio
import os
import posixpath
import shlex
import stat
import sys
import tarfile
import tempfile
from collections.abc import AsyncIterator
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TYPE_CHECKING

import click

from cli.app import connected
from cli.extraction import extract
from cli.first_run import OneOff, advise_before_deploy
from cli.lazy import GoCommand
from cli.output.pipes import write_all
from cli.output.status_line import show_transfer
from cli.project import TASK, NameArgument, current_project, name_argument
from engine_api.containers.logs_stats import find
from engine_api.containers.view import Container
from pyswarm.api.node_commands import ReadFiles, StatFile, WriteFiles
from pyswarm.errors import Conflict, Invalid, NoSuchFile, NoSuchObject, NotFound
from pyswarm.host import listed_files
from pyswarm.host.spooling import spool_directory
from pyswarm.identity.stack_names import member_key
from pyswarm.identity.workloads import recorded_stack
from pyswarm.remote import node_client
from pyswarm.remote.terminal_session import running_task

if TYPE_CHECKING:
    from pyswarm.client import Client

_DIRECTORY = 1 << 31
"""The directory bit of Go's os.FileMode, in which `StatFile` answers."""
_MAX_LINKS = 40


@click.command(cls=GoCommand)
@click.option("-a", "--archive", is_flag=True, help="Archive mode (copy all uid/gid information).")
@click.option("-L", "--follow-link", is_flag=True, help="Always follow a symbolic link in SRC_PATH.")
@click.option("-q", "--quiet", is_flag=True, hidden=True, expose_value=False)
@click.argument("source", cls=NameArgument, meanings=TASK, separator=":", metavar="[CONTAINER:]SRC_PATH|-")
@name_argument("target", TASK, separator=":", metavar="[CONTAINER:]DEST_PATH|-")
@connected
async def cp(client: Client, archive: bool, follow_link: bool, source: str, target: str) -> None:
    """Copy files between a container and this machine.

    CONTAINER is a task, SERVICE.N, a standalone container, or a service, which selects one running task. `DIR/.` copies
    a directory's contents, and `-` is a tar archive on standard input or output.
    """
    name, container_path, local_path, into = parse(source, target)
    try:
        container = await _find_container(client, name)
    except (Conflict, NoSuchObject) as error:
        command = _as_upload(local_path, container_path) if into else _as_download(container_path, local_path)
        await _advise_one_off(client, name, command, error)
        raise
    copier = Copier(client, container, archive, follow_link)
    await (copier.upload(local_path, container_path) if into else copier.download(container_path, local_path))


async def _find_container(client: Client, name: str) -> Container:
    try:
        return Container(task=await running_task(client, name))
    except Conflict as not_running:  # only a standalone container keeps its files when it stops
        try:
            container = await find(client, name)
        except NotFound:
            raise not_running from None
        if container.service is None:
            raise
        return container


async def _advise_one_off(client: Client, name: str, command: OneOff, error: Conflict | NoSuchObject) -> None:
    """Raise an error that says how to reach the volumes, if `name` is a stack's service that has no container."""
    if isinstance(error, NoSuchObject):
        if advice := await advise_before_deploy(client, current_project(), name, command):
            raise NotFound(advice) from None
        return
    for service in await client.services([("name", name)]):
        if service.spec.name == name and (stack := recorded_stack(service.spec)):
            line = command.in_stack(stack, member_key(stack, name))
            raise Conflict(f"{error}. If the path is in one of its volumes, run:\n  {line}") from None


def _as_upload(source: str, target: str) -> OneOff:
    """Return a one-off command that copies into a volume. Unlike `cp`, it needs `sh` and `tar` in the image."""
    shell = ["-T", "--entrypoint", "sh"]
    path = Path(source)
    if source != "-" and not path.is_dir():
        script = 'to=$0; [ ! -d "$to" ] || to=$to/$1; cat > "$to"'
        return OneOff(shell, ["-c", script, target, path.name], after=f" < {shlex.quote(source)}")
    name = "" if _names_contents(source) or source == "-" else path.name
    script = 'to=$0; [ ! -d "$to" ] || to=$to/$1; mkdir -p "$to" && tar -xf - -C "$to"'
    packing = "" if source == "-" else f"tar -cf - -C {shlex.quote(source)} . | "
    return OneOff(shell, ["-c", script, target, name], before=packing)


def _as_download(source: str, target: str) -> OneOff:
    """Return a one-off command that copies out of a volume, into `target` if that is a directory, or else beside it."""
    parent, name = (source, ".") if _names_contents(source) else posixpath.split(source.rstrip("/"))
    directory = target if Path(target).is_dir() else str(Path(target).parent)
    unpacking = "" if target == "-" else f" | tar -xkf - -C {shlex.quote(directory)}"
    return OneOff(["-T", "--entrypoint", "tar"], ["-cf", "-", "-C", parent or "/", name], after=unpacking)


def parse(source: str, target: str) -> tuple[str, str, str, bool]:
    """Return (service, container path, local path, whether the copy goes into the container). Raises Invalid."""
    if not source or not target:
        raise Invalid("the source and the destination must not be empty")
    inside, outside = _service(source), _service(target)
    if (inside is None) == (outside is None):
        raise Invalid("one argument must be SERVICE:PATH, and the other a local path or -")
    if inside is not None:
        return inside[0], inside[1], target, False
    assert outside is not None, "exactly one argument is a container path"
    return outside[0], outside[1], source, True


def _service(text: str) -> tuple[str, str] | None:
    """Split `web:/etc` into service and path. Returns None for a local path."""
    if text == "-" or text.startswith(("/", ".")):
        return None
    name, separator, path = text.partition(":")
    if not separator or "/" in name:
        return None
    if not path:
        raise Invalid(f"{text!r} has no path after the colon: use SERVICE:PATH")
    return name, path


def _names_contents(path: str) -> bool:
    """Return whether the path stands for a directory's contents, such as `dir/.`."""
    return posixpath.basename(path.rstrip("/")) in ("", ".", "..")


@dataclass(frozen=True, slots=True)
class Copier:
    """Copies files to or from one container."""

    client: Client
    container: Container
    keep_owners: bool
    follow_link: bool
    """Whether to follow the source path if it is a link. Links below it are always copied as links."""

    async def upload(self, source: str, target: str) -> None:
        if source == "-":
            await self._write(sys.stdin.buffer, target)
            return
        path = os.path.realpath(source) if self.follow_link else source
        if not os.path.lexists(path):
            raise NoSuchObject("file or directory", source)
        directory, name = await self._destination(source, stat.S_ISDIR(os.lstat(path).st_mode), target)
        with tempfile.TemporaryFile(dir=spool_directory()) as file:
            pack(path, name, file)
            file.seek(0)
            await self._write(file, directory)

    async def _destination(self, source: str, is_directory: bool, target: str) -> tuple[str, str]:
        """Return the container's directory to unpack in, and the source's name there ("" for only its contents)."""
        path, mode = await self._resolve(target)
        if mode is not None and mode & _DIRECTORY:
            return path, "" if _names_contents(source) else Path(source).name
        if mode is not None and is_directory:
            raise Invalid(f"cannot copy the directory {source} to the file {target}")
        if not is_directory and target.endswith(("/", "/.")):
            raise NoSuchObject("directory", f"{self.container.name}:{target}")
        return posixpath.split(posixpath.normpath(path))

    async def download(self, source: str, target: str) -> None:
        path = (await self._resolve(source))[0] if self.follow_link else source
        request = ReadFiles(**self.container.reference(), path=f"{path}/." if path.endswith("..") else path)
        if target == "-":
            await self._read(request, sys.stdout.buffer)
            return
        with tempfile.TemporaryFile(dir=spool_directory()) as file:
            await self._read(request, file)
            file.seek(0)
            with tarfile.open(fileobj=file) as tar:
                first = tar.getmembers()[0]
                destination = _local_destination(source, first.isdir(), target)
                extract(tar, first.name, destination, keep=self.keep_owners)

    async def _resolve(self, path: str) -> tuple[str, int | None]:
        """Follow links in the container. Returns the final path and its mode, which is None if nothing is there."""
        path = posixpath.join("/", path)
        for _ in range(_MAX_LINKS):
            request = StatFile(**self.container.reference(), path=path)
            try:
                status = await node_client.ask(self.client, request, node=self.container.node)
            except NoSuchFile:
                return path, None
            if not status["linkTarget"]:
                return path, status["mode"]
            path = status["linkTarget"]
        raise Invalid(f"{self.container.name}:{path}: too many levels of symbolic links")

    async def _read(self, request: ReadFiles, archive: IO[bytes]) -> None:
        async with aclosing(node_client.pieces(self.client, request, node=self.container.node)) as chunks:
            with show_transfer("Copying:") as meter:
                async for chunk in meter.count(chunks):
                    await write_all(archive, chunk)

    async def _write(self, archive: IO[bytes], directory: str) -> None:
        async def chunks() -> AsyncIterator[bytes]:
            while chunk := await asyncio.to_thread(archive.read, node_client.CHUNK):
                yield chunk

        request = WriteFiles(**self.container.reference(), path=directory, keep=self.keep_owners)
        with show_transfer("Copying:") as meter:
            await node_client.ask(self.client, request, node=self.container.node, data=meter.count(chunks()))


def pack(path: str, name: str, file: IO[bytes]) -> None:
    """Write an archive that has `path` under `name`, or without a name the directory's contents."""
    is_link = stat.S_ISLNK(os.lstat(path).st_mode)
    real = Path(path).parent.resolve() / Path(path).name if is_link else Path(path).resolve()
    members = {name: real} if name else {child: real / child for child in listed_files.names_in(real)}
    with tarfile.open(fileobj=file, mode="w") as tar:
        for member, source in members.items():
            listed_files.add_to_archive(tar, source, member, recursive=True)


def _local_destination(source: str, is_directory: bool, target: str) -> Path:
    """Return the local path that the copy of `source` gets."""
    path = Path(target).resolve()
    if path.is_dir():
        return path if _names_contents(source) else path / Path(source).name
    if not is_directory and target.endswith(("/", "/.")):
        raise NoSuchObject("directory", target)
    return path
