"""POST /grpc and POST /session: connections from clients that build with BuildKit (`docker build` with buildx)."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncGenerator
from pathlib import Path

import grpc
import grpc.aio
from aiohttp import web

from engine_api.buildkit.control import Builder, handlers
from engine_api.buildkit.session import Session
from engine_api.buildkit.tunnel import Hijacked, open_channel
from engine_api.http.request import Backend, Call, Route
from engine_api.http.streams import hijack
from pyswarm.errors import Invalid

SESSION = "X-Docker-Expose-Session-Uuid"


class Server:
    """The gRPC server behind /grpc, started when the first client connects."""

    def __init__(self, backend: Backend) -> None:
        self.builder = Builder(backend)
        self._starting = asyncio.Lock()
        self._socket: Path | None = None
        self.run = backend.config.run
        """Directory for sockets, so that they are cleaned up with the node's other runtime files."""
        self._directory: tempfile.TemporaryDirectory[str] | None = None
        self._server: grpc.aio.Server | None = None

    async def socket(self) -> Path:
        async with self._starting:
            if self._socket is None:
                self._directory = tempfile.TemporaryDirectory(dir=self.run, prefix="grpc-")
                path = Path(self._directory.name) / "socket"
                options = [("grpc.max_receive_message_length", -1)]
                server = self._server = grpc.aio.server(handlers=handlers(self.builder), options=options)
                server.add_insecure_port(f"unix:{path}")
                await server.start()
                self._socket = path
            return self._socket

    async def close(self) -> None:
        if self._server is not None:
            await self._server.stop(0)
        if self._directory is not None:
            self._directory.cleanup()


KEY = web.AppKey("buildkit", Server)


async def cleanup_context(app: web.Application) -> AsyncGenerator[None]:
    """Stop the server when the application shuts down."""
    yield
    await app[KEY].close()


def _upgrade_connection(call: Call) -> Hijacked:
    """Take over the connection and confirm the protocol upgrade to the client."""
    if call.request.headers.get("Upgrade", "").lower() != "h2c":
        raise Invalid(f"{call.request.path} requires a connection upgrade to h2c")
    reader, writer = hijack(call.request)
    writer.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
    return Hijacked(reader, writer)


async def serve(call: Call) -> web.StreamResponse:
    await call.require("admin", "build images")
    path = await call.request.app[KEY].socket()
    connection = _upgrade_connection(call)
    try:
        await connection.join(*await asyncio.open_unix_connection(path))
    finally:
        response = connection.close()
    return response


async def serve_session(call: Call) -> web.StreamResponse:
    """Serve a session, through which the client provides files, logins and secrets until it disconnects."""
    await call.require("admin", "build images")
    id = call.request.headers.get(SESSION, "")
    if not id:
        raise Invalid(f"the session has no id: set the header {SESSION}")
    server = call.request.app[KEY]
    builder = server.builder
    connection = _upgrade_connection(call)
    try:
        async with open_channel(connection, server.run) as channel:
            waiting = builder.session(id)
            if not waiting.done():
                waiting.set_result(Session(channel))
            await connection.wait_closed()
    finally:
        builder.sessions.pop(id, None)
        response = connection.close()
    return response


ROUTES = (Route("POST", "/grpc", serve), Route("POST", "/session", serve_session))
