"""Runs subprocesses, and kills them if the calling code fails or is cancelled, so that they never outlive it."""

import asyncio
import os
import shutil
import signal
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import IO

from pyswarm.errors import MissingProgram
from pyswarm.host import oom_score
from pyswarm.plumbing.concurrency import both, within

Stream = IO[bytes] | int | None
"""A file, a descriptor, `PIPE`, `DEVNULL`, or None for the stream of this process."""

DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
"""A command prefix that makes the kernel kill the command when the thread that started it exits."""
PIPE_TIMEOUT = 30.0
"""Seconds to wait for a killed process's pipes to close. One of its children may keep them open."""
_BUFFER = 1 << 16


@asynccontextmanager
async def spawn(
    *command: str,
    stdin: Stream = DEVNULL,
    stdout: Stream = PIPE,
    stderr: Stream = PIPE,
    env: Mapping[str, str] | None = None,
    cwd: Path | str | None = None,
    umask: int = -1,
    pass_fds: Sequence[int] = (),
    limit: int = _BUFFER,
    group: bool = False,
) -> AsyncGenerator[Process]:
    """Run a command during the block, and kill it if it still runs at the end. With `group`, it gets its own session,
    and its children are killed too. Raises OSError if it cannot be started."""
    starting = asyncio.ensure_future(
        asyncio.create_subprocess_exec(  # noqa: TID251
            *command,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            env=env,
            cwd=cwd,
            umask=umask,
            pass_fds=pass_fds,
            limit=limit,
            start_new_session=group,
        )
    )
    try:
        # If the start itself were cancelled, asyncio would leave the children running.
        process = await asyncio.shield(starting)
    except asyncio.CancelledError:
        with suppress(OSError):
            await _kill(await starting, group=group)
        raise
    async with ending(process, group=group):
        oom_score.unprotect(process.pid)
        yield process


@asynccontextmanager
async def ending(process: Process, *, group: bool = False) -> AsyncGenerator[Process]:
    """Make sure that a subprocess has exited when the block ends, killing it if necessary."""
    try:
        yield process
    finally:
        await _kill(process, group=group)


async def _kill(process: Process, *, group: bool) -> None:
    with suppress(ProcessLookupError):
        if group:
            os.killpg(process.pid, signal.SIGKILL)
        elif process.returncode is None:
            process.kill()
    reaping = asyncio.ensure_future(_reap(process))
    try:
        await asyncio.shield(reaping)
    except asyncio.CancelledError:
        await reaping  # otherwise the pipes stay open
        raise


async def _reap(process: Process) -> None:
    # asyncio closes a pipe only after all of it was read, and `wait` waits for that.
    await within(PIPE_TIMEOUT, both(_discard(process.stdout), _discard(process.stderr)))
    await process.wait()


async def _discard(stream: asyncio.StreamReader | None) -> None:
    while stream is not None and await stream.read(_BUFFER):
        pass


def require_program(name: str, package: str, purpose: str) -> str:
    """Return the path of a program on the PATH. Raises MissingProgram, which names the package."""
    if path := shutil.which(name):
        return path
    raise MissingProgram(name, package, purpose)
