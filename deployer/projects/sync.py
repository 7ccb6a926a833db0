"""Copies files into a running container and runs commands there, for `watch`. The container needs tar and rm."""

import asyncio
import contextlib
import io
import os
import tarfile
from collections.abc import AsyncIterator, Sequence
from typing import IO

from pyswarm.api import ExecInputMessage, ExecStart
from pyswarm.errors import PyswarmError, Unavailable
lazy from pyswarm.client import Client

_CHUNK = 64 * 1024


class CopyFailed(PyswarmError):
    """tar or rm failed in the container. The message has its error output."""


async def sync_files(client: Client, task_id: str, copies: Sequence[tuple[str, str]]) -> None:
    """Copy each local path to its container path, or delete that if the local path is gone. Raises CopyFailed."""
    gone = [container_path for local_path, container_path in copies if not os.path.lexists(local_path)]
    with _archive(copies) as file:
        code, _, errors = await run_command(client, task_id, ("tar", "-xf", "-", "-C", "/"), stdin=file)
    if code:
        raise CopyFailed(
            f"tar failed in the container: {errors.decode(errors='replace').strip() or f'exit code {code}'}"
        )
    if gone:
        code, _, errors = await run_command(client, task_id, ("rm", "-rf", "--", *gone))
        if code:
            raise CopyFailed(f"rm failed in the container: {errors.decode(errors='replace').strip()}")


def _archive(copies: Sequence[tuple[str, str]]) -> IO[bytes]:
    """Pack the paths that still exist into a tar archive, owned by root, to be unpacked at /."""
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        for local_path, container_path in copies:
            if not os.path.lexists(local_path):
                continue
            try:
                info = _owned_by_root(tar.gettarinfo(local_path, arcname=container_path.lstrip("/")))
                if info.isreg():
                    with open(local_path, "rb") as data:
                        tar.addfile(info, data)
                else:
                    tar.addfile(info)
            except FileNotFoundError:
                continue
    file.seek(0)
    return file


def _owned_by_root(info: tarfile.TarInfo) -> tarfile.TarInfo:
    """Make a tar entry owned by root, as Docker Compose does without --archive."""
    info.uid = info.gid = 0
    info.uname = info.gname = ""
    return info


async def run_command(
    client: Client, task_id: str, argv: Sequence[str], *, stdin: IO[bytes] | None = None
) -> tuple[int, bytes, bytes]:
    """Run a command in a task and return (exit code, stdout, stderr)."""
    start = ExecStart(task=task_id, argv=tuple(argv), stdin=stdin is not None)
    out, err = io.BytesIO(), io.BytesIO()
    async with contextlib.aclosing(client.exec(_feed_input(start, stdin))) as messages:
        async for message in messages:
            if message.kind == "exit":
                return int(message.data or b"0"), out.getvalue(), err.getvalue()
            (err if message.kind == "stderr" else out).write(message.data)
    raise Unavailable("the stream ended before the command's exit code arrived")


async def _feed_input(start: ExecStart, stdin: IO[bytes] | None) -> AsyncIterator[ExecInputMessage]:
    yield ExecInputMessage(start=start, kind="start")
    if stdin is not None:
        while data := stdin.read(_CHUNK):
            yield ExecInputMessage(kind="stdin", data=data)
        yield ExecInputMessage(kind="eof")
    await asyncio.Event().wait()
