"""What goes to and fro while a node's agent is at work on a command."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, TypeVar, cast

from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import NodeRequest
from pyswarm.errors import Unavailable

DEPTH = 4
"""Pieces of data that wait for whoever asked."""

Ask = TypeVar("Ask", bound=NodeRequest[Any])


class Exchange:
    """Progress and data to whoever asked, and the data that came with the command."""

    def __init__(self, first: NodeCommand, more: AsyncIterator[NodeCommand]) -> None:
        self._first = first
        self._more = more
        self._replies: asyncio.Queue[NodeReply | None] = asyncio.Queue()
        self._room = asyncio.Semaphore(DEPTH)

    def say(self, line: str) -> None:
        """A line of progress."""
        self._replies.put_nowait(NodeReply(kind="progress", text=line))

    async def send(self, data: bytes, name: str = "") -> None:
        """A piece of data, and what it is part of. Waits while too many are on their way."""
        await self._room.acquire()
        self._replies.put_nowait(NodeReply(kind="data", text=name, data=data))

    async def received(self) -> AsyncIterator[bytes]:
        """The data that came with the command."""
        yield self._first.data
        if self._first.eof:
            return
        async for piece in self._more:
            yield piece.data
            if piece.eof:
                return

    async def parts(self) -> AsyncGenerator[tuple[str, bytes]]:
        """The same with what each piece is part of. Raises Unavailable when they end before their end was told."""
        async for piece in self._more:
            if piece.eof:
                return
            yield piece.verb, piece.data
        raise Unavailable("the other node's copy broke off")

    async def save(self, path: Path) -> None:
        """Write the data that came with the command to a file."""
        with path.open("wb") as file:
            async for piece in self.received():
                await asyncio.to_thread(file.write, piece)

    async def replies(self, work: asyncio.Future[Any]) -> AsyncGenerator[NodeReply]:
        """What is said and sent until the work is done."""
        work.add_done_callback(lambda _: self._replies.put_nowait(None))
        while (reply := await self._replies.get()) is not None:
            yield reply
            if reply.kind == "data":
                self._room.release()


Handler = Callable[[Any, Exchange], Awaitable[Any]]  # Any: a request, and its answer
Handlers = dict[type[NodeRequest[Any]], Handler]


def on(request: type[Ask], handler: Callable[[Ask, Exchange], Awaitable[Any]]) -> Handlers:
    """One entry of the table of commands."""
    return {cast("type[NodeRequest[Any]]", request): handler}
