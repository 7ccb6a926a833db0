"""Who follows a container's log gets its end before the container is removed.

docker-py's `run(remove=True)` asks for the log, waits, removes the container, and only then reads. dockerd has the file
open by then; here the last lines are fetched from a node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from contextlib import contextmanager

from engine_api.http.request import Call

HELD = 16 << 20
"""Bytes that wait for a follower who does not read yet."""
PATIENCE = 10.0
"""Seconds for which a removal waits."""

_FOLLOWERS: dict[asyncio.Future[None], str] = {}
"""The end of each, and its container's id."""


@contextmanager
def following(call: Call, id: str) -> Generator[None]:
    if call.request.transport is not None:
        call.request.transport.set_write_buffer_limits(HELD)
    over: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    _FOLLOWERS[over] = id
    try:
        yield
    finally:
        del _FOLLOWERS[over]
        over.set_result(None)


async def served(id: str) -> None:
    """Return when all of the log of a container that has ended is on its way to its followers."""
    if ends := [over for over, its in _FOLLOWERS.items() if its == id]:
        await asyncio.wait(ends, timeout=PATIENCE)
