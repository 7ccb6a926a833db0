"""Files of containers on this machine: the agent's program and this process hand them over at a socket of their own.

By way of the managers, as they come from other nodes, they would be packed into messages three times. An upload in
chunks, as docker's command line sends it, does not even pass through here: the program is lent the client's connection.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
from collections.abc import AsyncGenerator, Awaitable
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from aiohttp import web

from engine_api.http import raw_body
from engine_api.http.request import Call
from pyswarm.api.node_commands import ReadFiles, WriteFiles
from pyswarm.concurrency import filled, run_concurrently, until_first
from pyswarm.remote import node_client

CHUNK = 256 << 10
"""Bytes that are handed on at a time: less wakes the other side too often, more leaves the processor's cache."""
BUFFER = 1 << 20
"""Bytes that a socket holds, so that neither side waits for the other."""


async def read(call: Call, response: web.StreamResponse, asked: ReadFiles) -> bool:
    """Answer with an archive. False when the agent has not come with it, and nothing was answered: an older one knows
    messages alone. What fails before the first byte is an error as any other."""
    async with _meeting(call, asked) as (connection, answer):
        if connection is None:
            return False
        await _send_on(call, response, connection)
        await answer
    await response.prepare(call.request)
    await response.write_eof()
    return True


async def _send_on(call: Call, response: web.StreamResponse, connection: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    client = call.request.get_extra_info("socket")
    if client is not None and client.family == socket.AF_UNIX:  # TCP's buffers grow by themselves
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
    while data := await loop.sock_recv(connection, CHUNK):
        await response.prepare(call.request)
        await response.write(data)


async def write(call: Call, asked: WriteFiles) -> bool:
    """Unpack the request's body. False when the agent has not come for it (see `read`), and nothing was read."""
    async with _meeting(call, asked) as (connection, answer):
        if connection is None:
            return False
        with raw_body.lent(call.request) as chunked:
            async with run_concurrently(_feed(call, connection, chunked)):
                await answer
    return True


async def _feed(call: Call, connection: socket.socket, chunked: tuple[bytes, int] | None) -> None:
    """See `node_agent.archive.streams.handed_over`. To pass a body on takes as long as to unpack it."""
    loop = asyncio.get_running_loop()
    with suppress(ConnectionError):  # it has given up, and the agent says why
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
async def _meeting(
    call: Call, asked: ReadFiles | WriteFiles
) -> AsyncGenerator[tuple[socket.socket | None, Awaitable[object]]]:
    """Ask the agent to come to a socket: its connection, None where it has answered without coming; and its answer."""
    async with _listening(call.backend.config.run) as (name, listening):
        question = node_client.ask(call.client, replace(asked, socket=name))
        async with run_concurrently(question, _accepted(listening)) as (answer, coming):
            await until_first(answer, coming)
            with coming.result() if coming.done() else nullcontext() as connection:
                yield connection, answer


async def _accepted(listening: socket.socket) -> socket.socket:
    connection, _ = await asyncio.get_running_loop().sock_accept(listening)
    for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
        connection.setsockopt(socket.SOL_SOCKET, option, BUFFER)
    return connection


@asynccontextmanager
async def _listening(directory: Path) -> AsyncGenerator[tuple[str, socket.socket]]:
    """A socket for root alone, and its name."""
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
