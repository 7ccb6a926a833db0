"""Files that the agent of the same machine hands over at a socket; one of an earlier release does not come to it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from engine_api import handover
from pyswarm.errors import Invalid, NotFound
from pyswarm.node_commands import ReadFiles, WriteFiles

MUCH = bytes(range(256)) * 3_000
Agent = Callable[[Path], Awaitable[None]]


@asynccontextmanager
async def served(
    directory: Path, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> AsyncGenerator[TestClient[Any, Any]]:
    """GET and PUT of a file that the agent has; 404 where it did not come, 400 for what it found wrong."""

    async def ask(client: object, asked: Any) -> dict[str, Any]:
        del client
        await agent(directory / asked.socket)
        return {}

    monkeypatch.setattr(handover.nodes, "ask", ask)

    async def answer(request: web.Request) -> web.StreamResponse:
        call: Any = SimpleNamespace(
            request=request, client=None, backend=SimpleNamespace(config=SimpleNamespace(run=directory))
        )
        response = web.StreamResponse()
        try:
            if request.method == "PUT":
                came = await handover.write(call, WriteFiles(task="t", path="/"))
                return web.Response(status=200 if came else 404)
            return (
                response if await handover.read(call, response, ReadFiles(task="t", path="/")) else _missing()
            )
        except Invalid as error:
            return web.Response(status=400, text=str(error))

    app = web.Application(client_max_size=0)
    app.router.add_route("*", "/", answer)
    async with TestClient(TestServer(app)) as client:
        yield client
    assert list(directory.iterdir()) == [], "the socket is gone"


def _missing() -> web.Response:
    return web.Response(status=404)


async def test_what_the_agent_writes_is_the_answer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def agent(path: Path) -> None:
        _, writer = await asyncio.open_unix_connection(path)
        writer.write(MUCH)
        await writer.drain()
        writer.close()

    async with served(tmp_path, agent, monkeypatch) as client:
        assert await (await client.get("/")).read() == MUCH


async def test_the_agent_reads_what_was_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    got = b""

    async def agent(path: Path) -> None:
        nonlocal got
        reader, writer = await asyncio.open_unix_connection(path)
        got = await reader.read()
        writer.close()

    async with served(tmp_path, agent, monkeypatch) as client:
        assert (await client.put("/", data=MUCH)).status == 200
    assert got == MUCH


async def test_an_agent_that_gives_up_says_why(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def agent(path: Path) -> None:
        _, writer = await asyncio.open_unix_connection(path)
        writer.close()
        raise Invalid("the disk is full")

    async with served(tmp_path, agent, monkeypatch) as client:
        for answer in (await client.put("/", data=MUCH), await client.get("/")):
            assert (answer.status, await answer.text()) == (400, "the disk is full")


@pytest.mark.parametrize("error", [None, NotFound("no such file")])
async def test_an_agent_that_does_not_come_is_asked_for_messages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception | None
) -> None:
    async def agent(path: Path) -> None:
        if error is not None:
            raise error

    async with served(tmp_path, agent, monkeypatch) as client:
        assert [(await client.get("/")).status, (await client.put("/", data=b"x")).status] == [404, 404]


async def test_a_slow_agent_gets_all_of_many_small_pieces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(handover, "BUFFER", 4096)
    got = b""

    async def agent(path: Path) -> None:
        nonlocal got
        reader, writer = await asyncio.open_unix_connection(path)
        got = await reader.read()
        writer.close()

    async def pieces() -> AsyncGenerator[bytes]:
        for start in range(0, len(MUCH), 100):
            yield MUCH[start : start + 100]

    async with served(tmp_path, agent, monkeypatch) as client:
        assert (await client.put("/", data=pieces())).status == 200
    assert got == MUCH
