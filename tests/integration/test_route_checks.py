"""Route checks and the list of open ports, with real sockets."""

import asyncio
import os
import socket

import pytest

from node_agent.runtime.http_check import request_status
from node_agent.runtime.listeners import OpenPorts
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.tasks import route_checks
from pyswarm.specs import Route

pytestmark = pytest.mark.root


async def check(route, response):
    """Return the status that a check reads from a server with this response, and the lines of its request."""
    lines = []

    async def serve(reader, writer):
        lines.extend((await reader.readuntil(b"\r\n\r\n")).decode().splitlines())
        if response is None:
            await reader.read()
        writer.write(response or b"")
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        status = await request_status(os.getpid(), *server.sockets[0].getsockname(), route)
        await asyncio.sleep(0.01)
    return status, lines


@pytest.mark.parametrize(
    ("response", "status"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\nhello", 200),
        (b"HTTP/1.0 500 Internal Server Error\r\n\r\n", 500),
        (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 302 Found\r\n\r\n", 302),
        (b"", 0),
        (b"SSH-2.0-OpenSSH\r\n", 0),
        (b"x" * 100_000, 0),
    ],
    ids=["200", "500", "early hints", "closed", "no HTTP", "no line"],
)
async def test_the_status_is_read(response, status):
    assert (await check(Route(host="shop.test"), response))[0] == status


async def test_a_server_that_hangs_gives_no_answer(monkeypatch):
    monkeypatch.setattr(route_checks, "TIMEOUT", 0.2)
    assert (await check(Route(host="shop.test"), None))[0] == 0


@pytest.mark.parametrize(
    ("route", "request_line", "header"),
    [
        (Route(host="shop.test"), "GET / HTTP/1.1", "X-Forwarded-Proto: https"),
        (Route(host="*.shop.test", path="/api*", tls="off"), "GET /api HTTP/1.1", "Host: www.shop.test"),
        (
            Route(host="shop.test", path="/api", strip_prefix=True),
            "GET / HTTP/1.1",
            "X-Forwarded-Prefix: /api",
        ),
        (Route(host="shop.test", path="/api", check="/up?all"), "GET /up?all HTTP/1.1", "Host: shop.test"),
    ],
)
async def test_the_request_looks_like_a_visitors(route, request_line, header):
    _, lines = await check(route, b"HTTP/1.1 200 OK\r\n\r\n")
    assert lines[0] == request_line and header in lines


@pytest.mark.parametrize(
    ("family", "address", "is_open"),
    [(socket.AF_INET, "0.0.0.0", True), (socket.AF_INET6, "::", True), (socket.AF_INET, "127.0.0.1", False)],
)
async def test_a_port_is_open_once_others_can_reach_it(family, address, is_open):
    ports = OpenPorts(SystemClock())
    with socket.socket(family) as server:
        server.bind((address, 0))
        port = server.getsockname()[1]
        assert port not in await ports.read(os.getpid(), max_age=0)
        server.listen()
        assert (port in await ports.read(os.getpid(), max_age=0)) == is_open
