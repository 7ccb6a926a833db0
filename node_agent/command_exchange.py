"""The data exchanged between a node command's handler and its caller while the command runs."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, cast

from node_agent.threads import entered
from pyswarm.api import BuildEvent, NodeCommand, NodeReply
from pyswarm.api.node_commands import NodeRequest
from pyswarm.errors import Unavailable
from pyswarm.transport.compression import Piece, pack_pieces, unpack

DEPTH = 4
"""Maximum number of data chunks queued for the caller."""
BATCH = 128 * 1024
"""The size of a build's waiting events, in characters, at which its steps are held up."""
_EVENT_SIZE = 100
"""What an event counts towards `BATCH`, apart from its texts."""


class Exchange:
    """Sends progress and data to a command's caller, and receives the command's input data."""

    def __init__(self, first: NodeCommand, rest: AsyncIterator[NodeCommand]) -> None:
        self._first = first
        self._more = rest
        self._replies: asyncio.Queue[NodeReply | None] = asyncio.Queue()
        self._reply_slots = asyncio.Semaphore(DEPTH)
        self._batch: list[BuildEvent] = []
        self._batch_size = 0
        self._batch_taken = asyncio.Event()

    def progress(self, line: str) -> None:
        """Send a line of progress output to the command's caller."""
        self._replies.put_nowait(NodeReply(kind="progress", text=line))

    def report(self, event: BuildEvent) -> None:
        """Send a build's event, in one reply with all that wait. The source of a step's output must also `drain`."""
        if not self._batch:
            self._replies.put_nowait(NodeReply(kind="events"))  # it is filled when its turn comes
        self._batch.append(event)
        self._batch_size += _EVENT_SIZE + len(event.text) + (len(event.step.instruction) if event.step else 0)

    def note(self, line: str) -> None:
        """Send a line of a build's progress that belongs to no step."""
        self.report(BuildEvent(kind="output", text=line))

    async def drain(self) -> None:
        """Wait until there is room for more events."""
        while self._batch_size >= BATCH:
            self._batch_taken.clear()
            await self._batch_taken.wait()

    def layers(self, image_id: str) -> None:
        """Tell the caller of a build that its result will have the layers of this image."""
        self._replies.put_nowait(NodeReply(kind="layers", text=image_id))

    async def send(self, data: bytes, name: str = "") -> None:
        """Send a chunk of data to the command's caller.

        `name` identifies the part, such as a file, that the chunk belongs to. Waits while too many chunks are
        queued.
        """
        await self._reply_slots.acquire()
        self._replies.put_nowait(NodeReply(kind="data", text=name, data=data))

    async def send_pieces(self, pieces: AsyncIterator[Piece]) -> None:
        async for name, data in pack_pieces(pieces):
            await self.send(data, name)

    async def received(self) -> AsyncIterator[bytes]:
        """Yield the chunks of input data that the caller sends with this node command, such as an uploaded archive."""
        yield self._first.data
        if self._first.eof:
            return
        async for piece in self._more:
            yield unpack(piece.verb, piece.data)[1]
            if piece.eof:
                return

    async def parts(self) -> AsyncGenerator[tuple[str, bytes]]:
        """Yield the caller's input as (name, chunk) pairs.

        The name identifies the part of the input, such as a file, that the chunk belongs to. Raises Unavailable if the
        stream ends without an EOF message.
        """
        async for piece in self._more:
            if piece.eof:
                return
            yield unpack(piece.verb, piece.data)
        raise Unavailable("the transfer from the other node was interrupted")

    async def messages(self) -> AsyncGenerator[bytes]:
        """Yield the input messages that the remote caller sends, one by one.

        The iteration never ends normally, so break out of it after the last expected message. Raises Unavailable if the
        input ends before that.
        """
        async for piece in self._more:
            if piece.eof:
                break
            yield unpack(piece.verb, piece.data)[1]
        raise Unavailable("the connection to the client was interrupted")

    async def save(self, path: Path) -> None:
        """Write the command's input data to a file."""
        async with entered(lambda: path.open("wb")) as file:
            async for piece in self.received():
                await asyncio.to_thread(file.write, piece)

    async def replies(self, work: asyncio.Future[Any]) -> AsyncGenerator[NodeReply]:
        """Yield the progress and data replies until `work` is done."""
        work.add_done_callback(lambda _: self._replies.put_nowait(None))
        while (reply := await self._replies.get()) is not None:
            yield self._take_batch() if reply.kind == "events" else reply
            if reply.kind == "data":
                self._reply_slots.release()

    def _take_batch(self) -> NodeReply:
        events, self._batch, self._batch_size = tuple(self._batch), [], 0
        self._batch_taken.set()
        return NodeReply(kind="events", events=events)


Handler = Callable[[Any, Exchange], Awaitable[Any]]  # Any: the request and its result
Handlers = dict[type[NodeRequest[Any]], Handler]


def on[RequestT: NodeRequest[Any]](
    request: type[RequestT], handler: Callable[[RequestT, Exchange], Awaitable[Any]]
) -> Handlers:
    """Return a handler table with one entry, which maps the command type `request` to `handler`."""
    return {cast("type[NodeRequest[Any]]", request): handler}
