"""Delays a container's removal until clients that follow its log have received all of it.

docker-py's `run(remove=True)` requests the log, waits for the container to exit, removes the container, and only then
reads the log. That works with dockerd, which already has the log file open. pyswarm still has to fetch the last lines
from the container's node, so the container must exist until it has done so."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager

from engine_api.http.request import Call

BUFFER_SIZE = 16 << 20
"""The number of log bytes buffered for a client that follows a log but is not reading yet."""
REMOVAL_WAIT = 10.0
"""The maximum number of seconds that a container's removal waits for clients that follow its log."""

_FOLLOWERS: dict[asyncio.Future[None], str] = {}
"""The clients that follow a log. Maps a future, which completes when the client has received everything, to its
container's id."""


@contextmanager
def following(call: Call, id: str) -> Generator[None]:
    if call.request.transport is not None:
        call.request.transport.set_write_buffer_limits(BUFFER_SIZE)
    finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    _FOLLOWERS[finished] = id
    try:
        yield
    finally:
        del _FOLLOWERS[finished]
        finished.set_result(None)


async def served(id: str) -> None:
    """Wait until an exited container's whole log has been sent to the clients that follow it."""
    if ends := [finished for finished, container_id in _FOLLOWERS.items() if container_id == id]:
        await asyncio.wait(ends, timeout=REMOVAL_WAIT)
