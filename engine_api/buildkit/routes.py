"""POST /grpc and POST /session: connections from clients that build with BuildKit (`docker build` with buildx)."""

import asyncio
import tempfile
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack
from pathlib import Path

import grpc
import grpc.aio
from aiohttp import web

from engine_api.buildkit.control import Builder, Refusal, handlers
from engine_api.buildkit.session import Session
from engine_api.buildkit.tunnel import Hijacked, open_channel
from engine_api.http.request import Backend, Call, Route
from engine_api.http.streams import hijack
from pyswarm.errors import Invalid, PermissionDenied

SESSION = "X-Docker-Expose-Session-Uuid"


class Server:
    """The gRPC servers behind /grpc, each started when its first client connects."""

    def __init__(self, backend: Backend) -> None:
        self.builder = Builder(backend)
        self._starting = asyncio.Lock()
        self._sockets: dict[bool, Path] = {}
        self.run = backend.config.run
        """Directory for sockets, so that they are cleaned up with the node's other runtime files."""
        self.cleanup = AsyncExitStack()

    async def socket(self, *, allowed: bool) -> Path:
        async with self._starting:
            if allowed not in self._sockets:
                directory = tempfile.TemporaryDirectory(dir=self.run, prefix="grpc-")
                path = Path(self.cleanup.enter_context(directory)) / "socket"
                options = [("grpc.max_receive_message_length", -1)] if allowed else []
                services = handlers(self.builder) if allowed else [Refusal()]
                server = grpc.aio.server(handlers=services, options=options)
                self.cleanup.push_async_callback(server.stop, 0)
                server.add_insecure_port(f"unix:{path}")
                await server.start()
                self._sockets[allowed] = path
            return self._sockets[allowed]


KEY = web.AppKey("buildkit", Server)


async def cleanup_context(app: web.Application) -> AsyncGenerator[None]:
    """Stop the servers when the application shuts down."""
    yield
    await app[KEY].cleanup.aclose()


def _upgrade_connection(call: Call) -> Hijacked:
    """Take over the connection and confirm the protocol upgrade to the client."""
    if call.request.headers.get("Upgrade", "").lower() != "h2c":
        raise Invalid(f"{call.request.path} requires a connection upgrade to h2c")
    reader, writer = hijack(call.request)
    writer.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
    return Hijacked(reader, writer)


async def serve(call: Call) -> web.StreamResponse:
    try:
        await call.require("admin", "build images")
        path = await call.request.app[KEY].socket(allowed=True)
    except PermissionDenied:  # buildx would hide an HTTP error, and pull BuildKit's image instead
        path = await call.request.app[KEY].socket(allowed=False)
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
