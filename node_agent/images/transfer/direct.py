"""Transfer images directly from node to node, over the same mutual TLS connections as volume transfers.

The receiving node listens for a connection and gives the manager a random token. The manager chooses a node to send the
image, and passes the token to it. The sending node connects to the receiving node and presents the token. If it cannot
connect, it sends the image through the manager instead.
"""

import asyncio
import secrets
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from functools import partial

from node_agent.images.transfer.wire_format import CHUNK, Piece
from node_agent.volumes import peer_pieces
from node_agent.volumes.peer_transfer import (
    ANY_NODE,
    MAX_CONNECTIONS,
    ExpectedTransfer,
    PeerTransfers,
    Target,
)
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.plumbing.concurrency import run_concurrently, until_first

Relay = Callable[[str, Sequence[str], str], AsyncGenerator[Piece]]
"""Requests an image through the managers, like `node_agent.images.transfer.pull.Fetch`. The third argument is the token
with which the sending node can connect directly to this node, or "" to have the manager relay the data.
"""

_NAME = "an image"
DIRECT_CHUNK = 4 * CHUNK
"""Bytes per piece on a direct connection. Each piece changes threads twice at each end, so larger ones cost less."""


class DirectImages:
    """Sends images to other nodes and receives images from them, over direct node-to-node connections."""

    def __init__(self, direct: PeerTransfers) -> None:
        self._direct = direct
        self._threads = ThreadPoolExecutor(4 * MAX_CONNECTIONS, "image")
        self._broken: set[str] = set()
        """The references whose last direct transfer broke. The next attempt goes through the manager."""

    async def fetch(self, relay: Relay, reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        """Download an image from another node, and yield it piece by piece.

        The data arrives over a direct connection from that node if possible, and otherwise through the manager.
        """
        token = secrets.token_hex(16)
        offered = "" if reference in self._broken else token
        self._broken.discard(reference)
        async with aclosing(relay(reference, have, offered)) as relayed:
            async with (
                self._direct.expect(ExpectedTransfer(node=ANY_NODE, name=_NAME, number=token)) as arrival,
                run_concurrently(anext(relayed, None)) as (first,),
            ):
                await until_first(first, arrival)
                if arrival.done():
                    try:
                        while piece := await self._run_blocking(arrival.result(), peer_pieces.receive):
                            yield piece
                    except Unavailable:
                        self._broken.add(reference)
                        raise
                    # The manager ends the stream once it has recorded this node as a source for others.
                    with suppress(PyswarmError):
                        await first
                    return
                # The sender's error can get here before its connection does.
                if offered and isinstance(first.exception(), Unavailable):
                    self._broken.add(reference)
            if (piece := first.result()) is not None:
                yield piece
                async for piece in relayed:
                    yield piece

    async def connect(self, to: Target, token: str) -> ssl.SSLSocket | None:
        """Connect to a node that expects an image. Returns None if it is unreachable."""
        return await self._direct.connect(to, _NAME, token)

    async def send(self, connection: ssl.SSLSocket, pieces: AsyncIterator[Piece]) -> None:
        """Send an image. Raises Unavailable if the connection breaks."""
        compressor = peer_pieces.compressor_for(connection)
        async for piece in pieces:
            await self._run_blocking(connection, partial(peer_pieces.send, compressor, piece))
        await self._run_blocking(connection, peer_pieces.finish)

    async def _run_blocking[T](self, connection: ssl.SSLSocket, work: Callable[[ssl.SSLSocket], T]) -> T:
        """Run blocking work on a connection. Cancelling shuts the connection down, which ends the work."""
        future = asyncio.get_running_loop().run_in_executor(self._threads, work, connection)
        try:
            return await asyncio.shield(future)
        except (OSError, ValueError) as error:
            raise Unavailable(f"the connection between the nodes was lost: {error}") from None
        finally:
            if not future.done():
                with suppress(OSError):
                    # Use the plain socket's shutdown: SSLSocket's would let the thread continue without TLS.
                    socket.socket.shutdown(connection, socket.SHUT_RDWR)
                await asyncio.gather(future, return_exceptions=True)
