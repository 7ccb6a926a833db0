"""Reads single files and directories of a restore point on this node."""

import os
import posixpath
import stat
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from itertools import islice
from pathlib import Path, PurePosixPath

from node_agent.storage import confined
from node_agent.threads import in_thread
from node_agent.volumes.mirror import MIRROR
from node_agent.volumes.point_files.backup_files import check_extractable
from node_agent.volumes.point_files.names import journals_of
from node_agent.volumes.programs import jailed, wait_for_success
from pyswarm.api.node_commands import ExtractedFile, SavedFile
from pyswarm.errors import NoSuchFile

_BATCH, _CHUNK = 1000, 256 * 1024
_TAR = ("tar", "--create", "--file=-", "--format=posix", "--numeric-owner", "--no-unquote", "--directory=/")
_EXACTLY = ("--sparse", "--xattrs", "--xattrs-include=*", "--acls")


async def list_files(data: Path, name: str) -> AsyncGenerator[Sequence[SavedFile]]:
    """Yield `name` and all that is below it, in batches. Raises NoSuchFile."""
    files = _walk(data, name)
    while batch := await in_thread(lambda: list(islice(files, _BATCH))):
        yield batch


async def extract(
    data: Path, name: str, scratch: Path, send: Callable[[bytes], Awaitable[None]], *, to_put_back: bool
) -> ExtractedFile:
    """Pass a file to `send`, or a directory as a tar archive. See `ExtractKept`."""
    status, inside = await in_thread(_require, data, name), PurePosixPath(MIRROR, name)
    if to_put_back:
        parents = map(str, reversed(inside.parents[:-1]))
        journals = [f"{MIRROR}/{file}" for file in journals_of(name) if await in_thread(_stat, data, file)]
        command = (*_TAR, *_EXACTLY, "--no-recursion", *parents, "--recursion", str(inside), *journals)
    else:
        check_extractable(name, status.st_mode)
        command = (*_TAR, str(inside)) if stat.S_ISDIR(status.st_mode) else ("cat", f"/{inside}")
    async with jailed(data, scratch, *command) as process:
        assert process.stdout is not None, "stdout is a pipe"
        while chunk := await process.stdout.read(_CHUNK):
            await send(chunk)
        await wait_for_success(process)
    return {
        "directory": stat.S_ISDIR(status.st_mode),
        "mode": status.st_mode & 0o777,
        "modified": status.st_mtime,
    }


def _walk(data: Path, name: str) -> Iterator[SavedFile]:
    yield _describe(name, _require(data, name))
    with confined.pinned(data, f"{name}/.") as directory:
        for child, status in confined.walk(directory) if directory else ():
            yield _describe(posixpath.join(name, child), status)


def _stat(data: Path, name: str) -> os.stat_result | None:
    with confined.located(data, name) as path:
        if path is None or not os.path.lexists(path):
            return None
        return path.lstat() if name else path.stat()


def _require(data: Path, name: str) -> os.stat_result:
    if (status := _stat(data, name)) is None:
        raise NoSuchFile(f"the restore point does not contain {name}")
    return status


def _describe(name: str, status: os.stat_result) -> SavedFile:
    return {
        "path": name,
        "mode": stat.S_IFMT(status.st_mode) | (status.st_mode & 0o777),
        "uid": status.st_uid,
        "gid": status.st_gid,
        "size": status.st_size if stat.S_ISREG(status.st_mode) else 0,
        "modified": status.st_mtime,
    }
