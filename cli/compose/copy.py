"""`pyswarm compose cp`: copies files between a container and this machine by running tar through `exec`."""

from __future__ import annotations

import os
import posixpath
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import IO

import click

from cli.commands.execute import output
from cli.compose.files import settings
from cli.compose.session import ComposeCommand, Scope, in_project, report_step
from cli.compose.state import containers
from pyswarm.errors import Invalid, NoSuchObject, PyswarmError
from pyswarm.host.unpacking import unpack_data
from pyswarm.objects import Task


class CopyFailed(PyswarmError):
    """tar failed in the container. The message is its error output."""


def parse(source: str, target: str) -> tuple[str, str, str, bool]:
    """Return (service, container path, local path, whether the copy goes into the container). Raises Invalid."""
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


@click.command(cls=ComposeCommand)
@click.option("--all", "everything", is_flag=True, help="Copy into all containers of the service.")
@click.option("-a", "--archive", is_flag=True, help="Archive mode (copy all uid/gid information).")
@click.option("-L", "--follow-link", is_flag=True, help="Always follow a symbolic link in SRC_PATH.")
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.argument("source", metavar="[SERVICE:]SRC_PATH|-")
@click.argument("target", metavar="[SERVICE:]DEST_PATH|-")
@in_project()
async def cp(
    scope: Scope, everything: bool, archive: bool, follow_link: bool, index: int, source: str, target: str
) -> None:
    """Copy files/folders between a service container and the local filesystem. The container needs `tar`."""
    service, container_path, local_path, into = parse(source, target)
    report_step("Service", service, f"Copying {source} to {target}")
    tasks = _targets(scope, service, index, everything and into)
    if settings().dry_run:
        return
    for task in tasks:
        if into:
            await _upload(scope, task, local_path, container_path, archive, follow_link)
        else:
            await _download(scope, task, container_path, local_path, archive, follow_link)


def _targets(scope: Scope, service: str, index: int, all_replicas: bool) -> list[Task]:
    if not all_replicas:
        return [scope.running(service, index)]
    found = containers(scope.chosen([service], one_offs=True), scope.tasks)
    return [each.task for each in found if each.is_running]


async def _is_directory(scope: Scope, task: Task, path: str) -> bool:
    code, _, _ = await output(scope.client, task.id, ("test", "-d", path))
    return code == 0


async def _upload(
    scope: Scope, task: Task, local_path: str, container_path: str, keep: bool, follow: bool
) -> None:
    if local_path == "-":
        await unpack(scope, task, sys.stdin.buffer, container_path)
        return
    path = Path(local_path)
    if not path.exists() and not path.is_symlink():
        raise NoSuchObject("file or directory", str(local_path))
    into = container_path.endswith("/") or await _is_directory(scope, task, container_path)
    directory = container_path if into else posixpath.dirname(container_path) or "/"
    # like Docker, copy a directory's contents when it is written as `directory/.`
    name = "." if local_path.endswith("/.") else path.name if into else posixpath.basename(container_path)
    if path.is_dir() and not into:
        directory, name = container_path, "."
        await output(scope.client, task.id, ("mkdir", "-p", container_path))
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w", dereference=follow) as tar:
            tar.add(path, arcname=name, filter=None if keep else owned_by_root)
        file.seek(0)
        await unpack(scope, task, file, directory)


def owned_by_root(info: tarfile.TarInfo) -> tarfile.TarInfo:
    """Make a tar entry owned by root, as Docker Compose does without --archive."""
    info.uid = info.gid = 0
    info.uname = info.gname = ""
    return info


async def unpack(scope: Scope, task: Task, archive: IO[bytes], directory: str) -> None:
    """Unpack an archive in a directory of a container. Raises CopyFailed."""
    code, _, errors = await output(scope.client, task.id, ("tar", "-xf", "-", "-C", directory), stdin=archive)
    if code:
        raise CopyFailed(
            f"tar failed in the container: {errors.decode(errors='replace').strip() or f'exit code {code}'}"
        )


async def _download(
    scope: Scope, task: Task, container_path: str, local_path: str, keep: bool, follow: bool
) -> None:
    path = posixpath.normpath(container_path)
    name = posixpath.basename(path)
    flags = "-chf" if follow else "-cf"
    argv = ("tar", flags, "-", "-C", posixpath.dirname(path) or "/", name or ".")
    with tempfile.TemporaryFile() as file:
        code, _, errors = await output(scope.client, task.id, argv, sink=file)
        if code:
            raise CopyFailed(f"tar failed in the container: {errors.decode(errors='replace').strip()}")
        file.seek(0)
        if local_path == "-":
            while data := file.read(1 << 16):
                sys.stdout.buffer.write(data)
            return
        with tarfile.open(fileobj=file) as tar:
            extract(tar, name or ".", Path(local_path), contents=container_path.endswith("/."), keep=keep)


def extract(
    tar: tarfile.TarFile, name: str, target: Path, *, contents: bool = False, keep: bool = False
) -> None:
    """Unpack the file or directory `name` from `tar` to the path `target`, or into `target` if that is an existing
    directory.

    Never writes outside the destination, whatever the archive contains. Raises NotFound if the destination directory is
    missing, and Invalid if the archive is rejected.
    """
    if target.is_dir():
        directory, renamed = target, "." if contents else name
    elif str(target).endswith(os.sep):
        raise Invalid(f"{target} is not a directory")
    else:
        directory, renamed = target.parent, target.name
    if not directory.is_dir():
        raise NoSuchObject("directory", str(directory))
    for member in tar:
        rest = posixpath.relpath(member.name, name)
        member.name = posixpath.normpath(posixpath.join(renamed, rest))
        if member.islnk():
            member.linkname = posixpath.normpath(
                posixpath.join(renamed, posixpath.relpath(member.linkname, name))
            )
        try:
            unpack_data(tar, member, directory, keep=keep)
        except tarfile.TarError as error:
            raise Invalid(f"rejected the archive from the container: {error}") from None
