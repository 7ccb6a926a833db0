"""gRPC over connections hijacked from HTTP. On /grpc the client calls us; on /session we call the client.

gRPC insists on opening its own sockets, so each hijacked connection is proxied, byte for byte, to a Unix socket in a
private directory."""

import asyncio
import socket
import tempfile
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

import grpc
import grpc.aio

from engine_api.http.streams import HijackedResponse
from pyswarm.errors import Unavailable
from pyswarm.plumbing.concurrency import run_concurrently, until_first

CHUNK = 64 * 1024
CALLBACK = 10.0
"""Seconds to wait for gRPC to connect to our socket."""


class Hijacked:
    """A hijacked connection that now speaks HTTP/2."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._closed = asyncio.Event()

    async def wait_closed(self) -> None:
        """Wait until either side has closed the connection."""
        await self._closed.wait()

    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copy data in both directions until either side closes."""
        try:
            async with run_concurrently(
                _copy_stream(self._reader, writer), _copy_stream(reader, self._writer)
            ) as directions:
                await until_first(*directions)
        finally:
            self._closed.set()
            writer.close()

    def close(self) -> HijackedResponse:
        """Close the connection and return the response for the handler to return."""
        self._writer.close()
        return HijackedResponse()


async def _copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(ConnectionError):
        while data := await reader.read(CHUNK):
            writer.write(data)
            await writer.drain()


@asynccontextmanager
async def open_channel(connection: Hijacked, run: Path) -> AsyncGenerator[grpc.aio.Channel]:
    """Open a channel to the gRPC server that the client runs on its connection. `run` is the directory for our
    socket."""
    async with AsyncExitStack() as stack:
        path = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=run, prefix="grpc-"))) / "socket"
        # Only one connection is accepted: HTTP/2 cannot start again on the hijacked one.
        with socket.socket(socket.AF_UNIX) as listener:
            listener.setblocking(False)
            listener.bind(str(path))
            listener.listen()
            options = [("grpc.max_receive_message_length", -1), ("grpc.default_authority", "localhost")]
            channel = await stack.enter_async_context(
                grpc.aio.insecure_channel(f"unix:{path}", options=options)
            )
            channel.get_state(try_to_connect=True)
            try:
                async with asyncio.timeout(CALLBACK):
                    accepted, _ = await asyncio.get_running_loop().sock_accept(listener)
            except TimeoutError:
                raise Unavailable("the client's session is not responding") from None
        reader, writer = await asyncio.open_unix_connection(sock=accepted)
        stack.callback(writer.close)
        await stack.enter_async_context(run_concurrently(connection.join(reader, writer)))
        yield channel
