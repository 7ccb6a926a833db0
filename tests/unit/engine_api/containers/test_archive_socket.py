"""Passing files to the local agent over a socket."""

import asyncio
import socket
import tarfile
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from engine_api.containers import archive_socket
from engine_api.http import raw_body
from node_agent.archive.streams import receive_archive
from pyswarm.api.node_commands import ReadFiles, WriteFiles
from pyswarm.errors import Invalid
from tests.unit.timing import DEADLINE

LARGE_BODY = bytes(range(256)) * 3_000
Agent = Callable[[Path], Awaitable[None]]


@asynccontextmanager
async def served(
    directory: Path, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> AsyncGenerator[TestClient[Any, Any]]:
    """Serve GET and PUT for a file on the agent. The status is 400 if the agent reported an error."""

    async def ask(client: object, asked: Any) -> dict[str, Any]:
        del client
        await agent(directory / asked.socket)
        return {}

    monkeypatch.setattr(archive_socket.node_client, "ask", ask)

    async def answer(request: web.Request) -> web.StreamResponse:
        call: Any = SimpleNamespace(
            request=request, client=None, backend=SimpleNamespace(config=SimpleNamespace(run=directory))
        )
        response = web.StreamResponse()
        try:
            if request.method == "PUT":
                await archive_socket.write(call, WriteFiles(task="t", path="/"))
            else:
                await archive_socket.read(call, response, ReadFiles(task="t", path="/"))
            return response
        except Invalid as error:
            return web.Response(status=400, text=str(error))

    app = web.Application(client_max_size=0)
    app.router.add_route("*", "/", answer)
    async with TestClient(TestServer(app)) as client:
        yield client
    assert list(directory.iterdir()) == [], "the socket is gone"


def taken(path: Path) -> bytes:
    """Return the data that the agent's archive helper reads from the socket."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        with receive_archive(connection) as source:
            return source.read()


async def test_the_response_body_is_what_the_agent_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def agent(path: Path) -> None:
        _, writer = await asyncio.open_unix_connection(path)
        writer.write(LARGE_BODY)
        await writer.drain()
        writer.close()

    async with served(tmp_path, agent, monkeypatch) as client:
        assert await (await client.get("/")).read() == LARGE_BODY


async def test_the_agent_reads_what_was_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    got = b""

    async def agent(path: Path) -> None:
        nonlocal got
        got = await asyncio.to_thread(taken, path)

    async with served(tmp_path, agent, monkeypatch) as client:
        assert (await client.put("/", data=LARGE_BODY)).status == 200
    assert got == LARGE_BODY


@pytest.mark.parametrize("connects", [True, False])
async def test_the_agents_error_is_returned_to_the_client(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, connects: bool
) -> None:
    async def agent(path: Path) -> None:
        if connects:
            _, writer = await asyncio.open_unix_connection(path)
            writer.close()
        raise Invalid("the disk is full")

    async with served(tmp_path, agent, monkeypatch) as client:
        for answer in (await client.put("/", data=LARGE_BODY), await client.get("/")):
            assert (answer.status, await answer.text()) == (400, "the disk is full")


# ------------------------------------------------------------------------------ the client's own connection

HEAD = b"PUT /?path=%2Fa HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"


@asynccontextmanager
async def uploading(directory: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncGenerator[SimpleNamespace]:
    """Connect to a server whose handler, once `go` is set, lets the archive helper read the request body into `got`."""
    go, lent, got = asyncio.Event(), asyncio.Event(), []
    real = raw_body.lend_socket

    @contextmanager
    def lending(request):
        with real(request) as chunked:
            if chunked is not None:
                lent.set()
            yield chunked

    async def ask(client: object, asked: Any) -> None:
        await go.wait()
        try:
            got.append(await asyncio.to_thread(taken, directory / asked.socket))
        except tarfile.ReadError as error:
            got.append(str(error).encode())

    async def answer(request: web.Request) -> web.Response:
        backend = SimpleNamespace(config=SimpleNamespace(run=directory))
        if request.method == "PUT":
            await archive_socket.write(
                SimpleNamespace(request=request, client=None, backend=backend), WriteFiles(path="/")
            )
        return web.Response()

    monkeypatch.setattr(archive_socket.node_client, "ask", ask)
    monkeypatch.setattr(raw_body, "lend_socket", lending)
    app = web.Application()
    app.router.add_route("*", "/", answer)
    app.on_response_prepare.append(raw_body.reset_recording)
    runner = web.AppRunner(app, handler_cancellation=True)
    await runner.setup()
    ours, theirs = socket.socketpair()
    await asyncio.get_running_loop().connect_accepted_socket(
        lambda: raw_body.Recorder(runner.server()), theirs
    )
    reader, writer = await asyncio.open_unix_connection(sock=ours)
    try:
        async with asyncio.timeout(DEADLINE):
            yield SimpleNamespace(reader=reader, writer=writer, go=go, lent=lent, got=got)
    finally:
        writer.close()
        await runner.cleanup()


def in_chunks(data: bytes, size: int) -> bytes:
    pieces = (data[start : start + size] for start in range(0, len(data), size))
    return b"".join(b"%X;x=y\r\n%b\r\n" % (len(each), each) for each in pieces) + b"0\r\nTrailer: t\r\n\r\n"


@pytest.mark.parametrize("size", [100, 32768, 10**6])
@pytest.mark.parametrize("cut", [0, 1, 9, 110, 111, 70_000, -3])
async def test_the_helper_continues_reading_where_the_server_stopped(tmp_path, monkeypatch, size, cut):
    body = in_chunks(LARGE_BODY, size)
    async with uploading(tmp_path, monkeypatch) as it:
        it.writer.write(b"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n")  # docker cp starts with a HEAD request
        await it.reader.readuntil(b"\r\n\r\n")
        it.writer.write(HEAD + body[:cut])
        it.go.set()
        await it.lent.wait()
        it.writer.write(body[cut:])
        head = await it.reader.readuntil(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200") and b"Connection: close" in head
    assert it.got == [LARGE_BODY]


async def test_a_fully_buffered_body_keeps_the_connection_open(tmp_path, monkeypatch):
    async with uploading(tmp_path, monkeypatch) as it:
        it.go.set()
        for _ in range(2):
            it.writer.write(HEAD + in_chunks(HEAD, 10))
            assert b"close" not in await it.reader.readuntil(b"\r\n\r\n")
    assert it.got == [HEAD, HEAD] and not it.lent.is_set()


@pytest.mark.parametrize(
    ("rest", "expected"), [(b"5\r\nab", b"has disconnected"), (b"-5\r\n", b"is not valid chunked encoding")]
)
async def test_a_truncated_body_is_an_error(tmp_path, monkeypatch, rest, expected):
    async with uploading(tmp_path, monkeypatch) as it:
        it.writer.write(HEAD + b"2\r\nab\r\n")
        it.go.set()
        await it.lent.wait()
        it.writer.write(rest)
        it.writer.write_eof()
        await it.reader.read()
    assert expected in it.got[0]
