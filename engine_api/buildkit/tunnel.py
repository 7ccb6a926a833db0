"""gRPC over connections that were taken from HTTP: on /grpc the client calls us, on /session we call the client.

gRPC opens its own sockets. So each of these connections is joined, byte by byte, to one on a socket in a directory that
nobody else can open.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import grpc
import grpc.aio

from engine_api.http.streams import Taken
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import Unavailable

CHUNK = 64 * 1024
CALLBACK = 10.0
"""Seconds that gRPC has to connect to a socket of ours."""


class Hijacked:
    """A connection that speaks HTTP/2 from now on."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._over = asyncio.Event()

    async def ended(self) -> None:
        """Until one side has ended the connection."""
        await self._over.wait()

    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Pass everything on, both ways, until one side ends."""
        try:
            async with run_concurrently(_pour(self._reader, writer), _pour(reader, self._writer)) as ways:
                await until_first(*ways)
        finally:
            self._over.set()
            writer.close()

    def close(self) -> Taken:
        """The handler's answer."""
        self._writer.close()
        return Taken()


async def _pour(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(ConnectionError):
        while data := await reader.read(CHUNK):
            writer.write(data)
            await writer.drain()


@asynccontextmanager
async def calling(connection: Hijacked, run: Path) -> AsyncGenerator[grpc.aio.Channel]:
    """A channel to the gRPC server that the client has put on its connection; `run` is for our socket."""
    with tempfile.TemporaryDirectory(dir=run, prefix="grpc-") as directory:
        path = Path(directory) / "socket"
        joined = asyncio.Event()

        async def join(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            joined.set()
            await connection.join(reader, writer)

        server = await asyncio.start_unix_server(join, path)
        options = [("grpc.max_receive_message_length", -1), ("grpc.default_authority", "localhost")]
        channel = grpc.aio.insecure_channel(f"unix:{path}", options=options)
        try:
            channel.get_state(try_to_connect=True)
            async with asyncio.timeout(CALLBACK):
                await joined.wait()
            yield channel
        except TimeoutError:
            raise Unavailable("the client's session does not answer") from None
        finally:
            await channel.close(None)
            server.close()
