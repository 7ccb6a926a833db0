"""Socket activation: runs a server as a separate process only while it has clients.

The manager holds the listening sockets and starts the server when a client connects. The server exits when it is
idle."""

import asyncio
import logging
import socket
import sys
from collections.abc import Mapping, Sequence

from pyswarm.host.subprocesses import DIE_WITH_PARENT, spawn
from pyswarm.plumbing.concurrency import readable, within

log = logging.getLogger(__name__)

RESTART_DELAY = 1.0
"""Seconds before the server is started again after it has failed."""
STOP_TIMEOUT = 5.0
"""Seconds that the server has to exit before it is killed."""


async def serve(
    module: str,
    arguments: Sequence[str],
    sockets: Mapping[str, socket.socket],
    extra_descriptors: Mapping[str, int] | None = None,
) -> None:
    """Start the server `python -m MODULE ARGUMENTS...` whenever a client connects to one of `sockets`. Runs until
    cancelled.

    The server inherits the listening sockets and the file descriptors in `extra_descriptors`. Each is passed as a
    further argument `KEY=FD`, where KEY is its key in the mapping.
    """
    descriptors = {kind: listening.fileno() for kind, listening in sockets.items()} | dict(
        extra_descriptors or {}
    )
    while True:
        await readable(*(listening.fileno() for listening in sockets.values()))
        if await _run(module, arguments, descriptors):
            log.error(
                "the server process %s has failed; it will be restarted when the next client connects", module
            )
            await asyncio.sleep(RESTART_DELAY)


async def _run(module: str, arguments: Sequence[str], descriptors: Mapping[str, int]) -> int:
    """Run the server and return its exit code. It is killed if the manager dies."""
    async with spawn(
        *(*DIE_WITH_PARENT, sys.executable, "-m", module, *arguments),
        *(f"{kind}={descriptor}" for kind, descriptor in descriptors.items()),
        stdout=None,
        stderr=None,
        pass_fds=list(descriptors.values()),
    ) as process:
        try:
            return await process.wait()
        finally:
            if process.returncode is None:
                process.terminate()
                await within(STOP_TIMEOUT, process.wait())
