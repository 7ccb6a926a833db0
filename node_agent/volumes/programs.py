"""Programs that read and write the files of a volume.

A container may turn a directory into a link while its names are read. So those that go by such names see a root in
which there is nothing but the volume and the system's programs, read-only.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import IO

from node_agent.volumes import blocks
from pyswarm.concurrency import ending
from pyswarm.errors import Conflict, Invalid

Stream = IO[bytes] | int
"""What a program reads from or writes to in place of a pipe."""

_PIPE = 1 << 20
_JAIL = """
root=$1 data=$2; shift 2
mount -t tmpfs -o size=1m,mode=755 jail "$root"
for each in usr bin sbin lib lib32 lib64; do
    if [ -L "/$each" ]; then ln -s "$(readlink "/$each")" "$root/$each"
    elif [ -d "/$each" ]; then mkdir "$root/$each"; mount --bind -o ro "/$each" "$root/$each"; fi
done
mkdir "$root/volume"
mount --bind "$data" "$root/volume"
exec chroot "$root" env --chdir=/volume "$@"
"""
_ENVIRONMENT = {"LC_ALL": "C", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


def block_program(*arguments: object) -> tuple[str, ...]:
    """Return the command line that runs `node_agent.volumes.blocks`."""
    packages = f"PYTHONPATH={os.environ.get('PYTHONPATH', '')}"
    return ("env", packages, sys.executable, "-P", blocks.__file__, *map(str, arguments))


async def shell(script: str, *arguments: Path | str) -> bytes:
    """What a script says that has these arguments. Raises Invalid with its last words."""
    return await output("bash", "-o", "pipefail", "-c", script, "bash", *map(str, arguments))


async def output(*argv: str) -> bytes:
    """The same of a program."""
    async with running(argv, asyncio.subprocess.DEVNULL) as process:
        assert process.stdout is not None, "it has a pipe"
        said = await process.stdout.read()
        await ended(process)
        return said


@asynccontextmanager
async def jailed(
    data: Path,
    notes: Path,
    *argv: str,
    stdin: Stream | None = None,
    stdout: Stream | None = None,
    after: Sequence[str] = (),
) -> AsyncGenerator[asyncio.subprocess.Process]:
    """A program for which the volume is all there is. Its mounts end with it. `after` is a `block_program`
    that runs first, outside of the jail."""
    root = notes / "root"
    root.mkdir(exist_ok=True)
    unshared = ("unshare", "--mount", "--propagation", "private", "--")
    command = (*after, *unshared, "sh", "-e", "-c", _JAIL, "sh", str(root), str(data), *argv)
    async with running(command, stdin, stdout) as process:
        yield process


@asynccontextmanager
async def running(
    argv: Sequence[str], stdin: Stream | None = None, stdout: Stream | None = None
) -> AsyncGenerator[asyncio.subprocess.Process]:
    """A program that ends with the block; it has a pipe where nothing else is given."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=pipe if stdin is None else stdin,
        stdout=pipe if stdout is None else stdout,
        stderr=pipe,
        env=_ENVIRONMENT,
        limit=_PIPE,
    )
    async with ending(process):
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()
            if process.stdout is not None:
                await (
                    process.stdout.read()
                )  # asyncio closes a pipe only at its end, and `wait` waits for that


async def ended(
    process: asyncio.subprocess.Process,
    well: Collection[int] = (0,),
    wrong: Callable[[bytes], str] = lambda line: "",
    conflict: int | None = None,
) -> None:
    """Raise Invalid with the last lines that the program has said when it did not end well, or with what is `wrong` by
    one of them. The exit code `conflict` raises Conflict instead."""
    assert process.stderr is not None, "it has a pipe"
    last, reason = deque[bytes](maxlen=3), ""
    async for line in process.stderr:
        last.append(line)
        reason = reason or wrong(line)
    if await process.wait() not in well or reason:
        words = "; ".join(line.decode(errors="replace").strip() for line in last)
        error = Conflict if process.returncode == conflict else Invalid
        raise error(reason or words or f"a program ended with code {process.returncode}")
