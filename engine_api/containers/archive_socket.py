"""A fast path for `docker cp` to and from containers on this node, over a dedicated Unix socket.

The socket connects this Engine API process to the agent's archive helper, the subprocess that packs and unpacks a
container's files. For containers on other nodes, the data goes through the managers instead. That is slower, because it
is encoded into messages three times on the way.

For an upload with chunked encoding, which is what the Docker CLI sends, the data does not even pass through this
process: the helper reads it directly from the client's connection."""

import asyncio
import secrets
import socket
from collections.abc import AsyncGenerator, Awaitable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

from aiohttp import web

from engine_api.http import raw_body
from engine_api.http.request import Call
from pyswarm.api.node_commands import ReadFiles, WriteFiles
from pyswarm.plumbing.concurrency import filled, run_concurrently, until_first
from pyswarm.remote import node_client

CHUNK = 256 << 10
"""The number of bytes forwarded at a time. Smaller chunks wake the receiver too often; larger ones fall out of the CPU
cache."""
BUFFER = 1 << 20
"""Socket buffer size in bytes, large enough that neither side waits for the other."""


async def read(call: Call, response: web.StreamResponse, request: ReadFiles) -> None:
    """Respond with a tar archive of a container's files, which the node's agent writes to a dedicated Unix socket. A
    failure before the first byte is reported as an HTTP error response."""
    async with _agent_connection(call, request) as (connection, reply):
        client = call.request.get_extra_info("socket")
        if client is not None and client.family == socket.AF_UNIX:  # TCP buffers grow automatically
            client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
        while data := await asyncio.get_running_loop().sock_recv(connection, CHUNK):
            await response.prepare(call.request)
            await response.write(data)
        await reply
    await response.prepare(call.request)
    await response.write_eof()


async def write(call: Call, request: WriteFiles) -> None:
    """Unpack the request body into a container, passing it to the agent over a dedicated socket."""
    async with _agent_connection(call, request) as (connection, reply):
        with raw_body.lend_socket(call.request) as chunked:
            async with run_concurrently(_feed(call, connection, chunked)):
                await reply


async def _feed(call: Call, connection: socket.socket, chunked: tuple[bytes, int] | None) -> None:
    """Send an uploaded archive over `connection` to the agent's subprocess that unpacks it.

    If `chunked` is None, this function forwards the request body. Forwarding takes as long as unpacking, so a chunked
    upload takes a faster path. `chunked` then holds the bytes received so far and the file descriptor of the client's
    socket. The subprocess gets both, and reads the rest directly from the client (see
    `node_agent.archive.streams.receive_archive`)."""
    loop = asyncio.get_running_loop()
    with suppress(ConnectionError):  # the helper gave up, and the agent reports why
        try:
            socket.send_fds(connection, [b"\0"], [] if chunked is None else [chunked[1]])
            if chunked is not None:
                await loop.sock_sendall(connection, chunked[0])
                return
            async for piece in filled(call.request.content, CHUNK):
                await loop.sock_sendall(connection, piece)
        finally:
            connection.shutdown(socket.SHUT_WR)


@asynccontextmanager
async def _agent_connection(
    call: Call, request: ReadFiles | WriteFiles
) -> AsyncGenerator[tuple[socket.socket, Awaitable[object]]]:
    """Ask the agent to connect to a new Unix socket for an archive transfer. Yields the connection and its reply."""
    async with _listening(call.backend.config.run) as (name, listening):
        command = node_client.ask(call.client, replace(request, socket=name))
        async with run_concurrently(command, _accept(listening)) as (reply, accepting):
            await until_first(reply, accepting)
            if not accepting.done():
                await reply  # raises the error that kept the agent from connecting
            with await accepting as connection:
                yield connection, reply


async def _accept(listening: socket.socket) -> socket.socket:
    connection, _ = await asyncio.get_running_loop().sock_accept(listening)
    for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
        connection.setsockopt(socket.SOL_SOCKET, option, BUFFER)
    return connection


@asynccontextmanager
async def _listening(directory: Path) -> AsyncGenerator[tuple[str, socket.socket]]:
    """Listen on a socket that only root can use, and yield its name and the socket."""
    path = directory / f"{secrets.token_hex(8)}.files"
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listening:
        try:
            listening.bind(str(path))
            path.chmod(0o600)
            listening.listen(1)
            listening.setblocking(False)
            yield path.name, listening
        finally:
            path.unlink(missing_ok=True)
