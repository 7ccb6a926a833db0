"""Runs the subprocesses that read and write a volume's files.

A container may replace a directory with a symlink while its file names are being read. So subprocesses that open such
names run in a chroot that contains only the volume and, read-only, the system's binaries. It may also replace a
file with a device. The volume is mounted there with `nodev` and `nosymfollow`, so no name leads to those binaries."""

import asyncio
import os
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import IO

from node_agent.threads import in_thread
from node_agent.volumes import blocks
from pyswarm.errors import Conflict, Invalid
from pyswarm.host.subprocesses import spawn

Stream = IO[bytes] | int
"""A file or descriptor that a subprocess reads from or writes to instead of a pipe."""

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
mount -o remount,bind,nodev,nosymfollow "$root/volume"
exec chroot "$root" env --chdir=/volume "$@"
"""
_ENVIRONMENT = {"LC_ALL": "C", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


def block_program(*arguments: object) -> tuple[str, ...]:
    """Return the command line that runs `node_agent.volumes.blocks`."""
    packages = f"PYTHONPATH={os.environ.get('PYTHONPATH', '')}"
    return ("env", packages, sys.executable, "-P", blocks.__file__, *map(str, arguments))


async def shell(script: str, *arguments: Path | str) -> bytes:
    """Run a bash script with these arguments and return its output. Raises Invalid with its last error lines."""
    return await output("bash", "-o", "pipefail", "-c", script, "bash", *map(str, arguments))


async def output(*argv: str) -> bytes:
    """Run a command and return its output. Raises Invalid with its last error lines."""
    async with running(argv, asyncio.subprocess.DEVNULL) as process:
        assert process.stdout is not None, "stdout is a pipe"
        stdout = await process.stdout.read()
        await wait_for_success(process)
        return stdout


@asynccontextmanager
async def jailed(
    data: Path,
    notes: Path,
    *argv: str,
    stdin: Stream | None = None,
    stdout: Stream | None = None,
    after: Sequence[str] = (),
) -> AsyncGenerator[asyncio.subprocess.Process]:
    """Run the command `argv` in a chroot that contains the volume directory `data`. The chroot's mounts disappear when
    the command exits.

    If `after` is given, `argv` runs after it: `after` is a command line for `node_agent.volumes.blocks` (see
    `block_program`), which does its work outside the chroot and then executes `argv` in the chroot.
    """
    root = notes / "root"
    await in_thread(root.mkdir, exist_ok=True)
    unshared = ("unshare", "--mount", "--propagation", "private", "--")
    command = (*after, *unshared, "sh", "-e", "-c", _JAIL, "sh", str(root), str(data), *argv)
    async with running(command, stdin, stdout) as process:
        yield process


@asynccontextmanager
async def running(
    argv: Sequence[str], stdin: Stream | None = None, stdout: Stream | None = None
) -> AsyncGenerator[asyncio.subprocess.Process]:
    """Run a command, and kill it when the block is left. Streams that are not given are pipes."""
    pipe = asyncio.subprocess.PIPE
    async with spawn(
        *argv,
        stdin=pipe if stdin is None else stdin,
        stdout=pipe if stdout is None else stdout,
        env=_ENVIRONMENT,
        limit=_PIPE,
    ) as process:
        yield process


async def wait_for_success(
    process: asyncio.subprocess.Process,
    accepted: Collection[int] = (0,),
    error_in_line: Callable[[bytes], str] = lambda line: "",
    conflict: int | None = None,
) -> None:
    """Wait for a process, and raise Invalid with the last lines of its standard error if its exit code is not in
    `accepted`.

    The function `error_in_line` is called with each line of standard error. If it returns a message, Invalid is raised
    with that message, even for an accepted exit code. If the process fails with the exit code given in `conflict`,
    Conflict is raised instead of Invalid.
    """
    assert process.stderr is not None, "stderr is a pipe"
    last, reason = deque[bytes](maxlen=3), ""
    async for line in process.stderr:
        last.append(line)
        reason = reason or error_in_line(line)
    if await process.wait() not in accepted or reason:
        message = "; ".join(line.decode(errors="replace").strip() for line in last)
        error = Conflict if process.returncode == conflict else Invalid
        raise error(reason or message or f"a volume helper process exited with code {process.returncode}")
