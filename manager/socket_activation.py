"""A server that is a process of its own, and runs only while it has clients. The manager holds its listening sockets,
and starts it when somebody comes; it ends by itself when nobody has come for a while."""

from __future__ import annotations

import asyncio
import logging
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress

log = logging.getLogger(__name__)

PAUSE = 1.0
"""Seconds before the server is started again after it has failed."""
PATIENCE = 5.0
"""Seconds that it has to end."""


async def serve(
    module: str,
    arguments: Sequence[str],
    sockets: Mapping[str, socket.socket],
    more: Mapping[str, int] | None = None,
) -> None:
    """`python -m MODULE ARGUMENTS... KIND=FD...`, again and again, until cancelled. It inherits the listening
    `sockets`, and `more` descriptors."""
    descriptors = {kind: listening.fileno() for kind, listening in sockets.items()} | dict(more or {})
    while True:
        await _client_comes(sockets)
        if await _run(module, arguments, descriptors):
            log.error("%s has failed: the next client starts it again", module)
            await asyncio.sleep(PAUSE)


async def _client_comes(sockets: Mapping[str, socket.socket]) -> None:
    """Returns when a client waits to be let in."""
    loop = asyncio.get_running_loop()
    there = asyncio.Event()
    for listening in sockets.values():
        loop.add_reader(listening, there.set)
    try:
        await there.wait()
    finally:
        for listening in sockets.values():
            loop.remove_reader(listening)


async def _run(module: str, arguments: Sequence[str], descriptors: Mapping[str, int]) -> int:
    """Its exit code. It ends with the manager in any case."""
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig", "KILL", sys.executable, "-m", module, *arguments),
        *(f"{kind}={descriptor}" for kind, descriptor in descriptors.items()),
        stdin=asyncio.subprocess.DEVNULL,
        pass_fds=list(descriptors.values()),
    )
    try:
        return await process.wait()
    finally:
        if process.returncode is None:
            process.terminate()
            with suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE):
                    await process.wait()
        if process.returncode is None:
            process.kill()
            await process.wait()
