"""Raw streams to Docker's clients: a connection hijacked from HTTP and attached to a process.

A client that attaches sends `Upgrade: tcp`. After the response headers both sides write freely, and each may close its
half. Without a terminal, the two output streams are multiplexed in frames. Reference:
https://docs.docker.com/reference/api/engine/version/v1.50/#tag/Container/operation/ContainerAttach"""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from aiohttp import WSMsgType, web
from aiohttp.abc import AbstractStreamWriter
from aiohttp.web_request import BaseRequest

from engine_api.http.frames import framed, media_type

CHUNK = 32 * 1024


class HijackedResponse(web.StreamResponse):
    """The no-op response returned by a handler that has hijacked the connection."""

    async def prepare(self, request: BaseRequest) -> AbstractStreamWriter | None:
        return None

    async def write_eof(self, data: bytes | bytearray | memoryview = b"") -> None:
        return None


class _Raw(asyncio.StreamReaderProtocol):
    """The protocol of a hijacked connection. It notifies the HTTP server when the connection closes."""

    def __init__(self, reader: asyncio.StreamReader, http_protocol: asyncio.BaseProtocol) -> None:
        super().__init__(reader)
        self._http_protocol = http_protocol

    def eof_received(self) -> bool:
        """Keep the connection open for output. The base class does so only without TLS."""
        super().eof_received()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._http_protocol.connection_lost(exc)


def hijack(request: web.Request) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Hijack the request's connection from HTTP. Nothing has been sent on it yet."""
    transport = request.transport
    assert isinstance(transport, asyncio.Transport), "a request that is being answered has a connection"
    reader = asyncio.StreamReader()
    protocol = _Raw(reader, request.protocol)
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
    return reader, asyncio.StreamWriter(transport, protocol, reader, asyncio.get_running_loop())


class Connection:
    """A hijacked connection. The handler must finish by returning `close()`."""

    def __init__(
        self, request: web.Request, *, terminal: bool, wanted: Collection[str] = ("stdout", "stderr")
    ) -> None:
        """Hijack the connection and send the response headers. Validate the request first, because no error response is
        possible afterwards. With a `terminal` the output is raw; otherwise it is multiplexed in frames. Only the
        `wanted` streams are sent."""
        self._terminal = terminal
        self._wanted = wanted
        self._reader, self._writer = hijack(request)
        upgraded = request.headers.get("Upgrade", "").lower() == "tcp"
        kind = media_type(request.path, terminal=terminal)
        status = "101 UPGRADED" if upgraded else "200 OK"
        upgrade_headers = "Connection: Upgrade\r\nUpgrade: tcp\r\n" if upgraded else ""
        self._writer.write(f"HTTP/1.1 {status}\r\nContent-Type: {kind}\r\n{upgrade_headers}\r\n".encode())

    async def write(self, stream: str, data: bytes) -> None:
        if stream in self._wanted:
            self._writer.write(data if self._terminal else framed(stream, data))
            await self._writer.drain()

    async def read(self) -> bytes:
        """Read from the client. Returns b"" once it has closed its half."""
        return await self._reader.read(CHUNK)

    def close(self) -> HijackedResponse:
        """Close the connection, and return the placeholder response that the handler must return."""
        self._writer.close()
        return HijackedResponse()


class Socket:
    """A client attached over a WebSocket."""

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket

    async def write(self, stream: str, data: bytes) -> None:
        del stream
        with suppress(ConnectionError):
            await self._socket.send_bytes(data)

    async def read(self) -> bytes:
        """Read the client's next input, or b"" at its end (see `pyswarm.remote.terminal_session.TerminalUser`)."""
        message = await self._socket.receive()
        if message.type is WSMsgType.TEXT:
            return str(message.data).encode()
        return bytes(message.data) if message.type is WSMsgType.BINARY else b""
