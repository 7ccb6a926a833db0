"""The leader's probes of the nodes' addresses, against servers on loopback."""

import asyncio
import errno
import gc
import socket
import ssl
import time
from contextlib import asynccontextmanager, closing, suppress

import pytest

from manager.domains.dns_records import probes
from pyswarm.rules.domains.syntax import HEALTH_PATH
from pyswarm.transport import pki

ADDRESS = "127.0.0.1"
OK = b"HTTP/1.1 200 OK\r\n\r\nOK"


@pytest.fixture(autouse=True)
async def closed_ports(monkeypatch):
    """Both ports refuse connections, until a test serves one."""
    with socket.socket() as reserved:
        reserved.bind((ADDRESS, 0))
        for port in ("HTTP_PORT", "HTTPS_PORT"):
            monkeypatch.setattr(probes, port, reserved.getsockname()[1])
        monkeypatch.setattr(probes, "TIMEOUT", 240.0)
        yield
    gc.collect()  # an unclosed socket or transport fails the test with a ResourceWarning


@pytest.fixture
def serving(monkeypatch, tmp_path):
    root = pki.create_root(time.time(), "test")
    own = pki.issue(root, pki.Subject("proxy", "manager", "test", ("shop.example.com",)), time.time())
    (tmp_path / "own.pem").write_bytes(own.cert + own.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "own.pem")

    @asynccontextmanager
    async def serve(port: str, *pieces: bytes, hang: bool = False):
        """Answer one request with the pieces. Yields a future with the request."""
        request, ended = asyncio.Future(), asyncio.Event()

        async def answer(reader, writer):
            with closing(writer), suppress(OSError, EOFError):
                request.set_result(await reader.readuntil(b"\r\n\r\n"))
                for piece in pieces:
                    writer.write(piece)
                    await asyncio.sleep(0.01)
                if hang:
                    await reader.read()
            with suppress(OSError):
                await writer.wait_closed()
            ended.set()

        before = asyncio.all_tasks()
        secure = tls if port == "HTTPS_PORT" else None
        async with await asyncio.start_server(answer, ADDRESS, 0, ssl=secure) as server:
            monkeypatch.setattr(probes, port, server.sockets[0].getsockname()[1])
            yield request
            await ended.wait()
        assert asyncio.all_tasks() == before

    return serve


@pytest.mark.parametrize("port", ["HTTP_PORT", "HTTPS_PORT"])
@pytest.mark.parametrize(
    ("pieces", "expected"),
    [
        ([OK], True),
        ([OK[:5], OK[5:]], True),
        ([b"HTTP/1.1 404 Not Found\r\n\r\n"], False),
        ([b"x 200"], False),
        ([], False),
    ],
)
async def test_only_a_proxys_answer_on_either_port_counts(serving, port, pieces, expected):
    async with serving(port, *pieces) as request:
        assert await probes.answers(ADDRESS) is expected
    assert request.result().startswith(f"GET {HEALTH_PATH} ".encode())


async def test_closed_ports_do_not_answer():
    assert not await probes.answers(ADDRESS)


@pytest.mark.parametrize("port", ["HTTP_PORT", "HTTPS_PORT"])
async def test_a_stopped_proxy_does_not_answer(monkeypatch, port):
    monkeypatch.setattr(probes, "TIMEOUT", 0.1)
    with socket.create_server((ADDRESS, 0)) as stopped:
        monkeypatch.setattr(probes, port, stopped.getsockname()[1])
        assert not await probes.answers(ADDRESS)


@pytest.mark.parametrize("port", ["HTTP_PORT", "HTTPS_PORT"])
async def test_a_cancelled_probe_closes_its_connection(serving, port):
    async with serving(port, hang=True) as request:
        probe = asyncio.create_task(probes.answers(ADDRESS))
        await request
        probe.cancel()
        with pytest.raises(asyncio.CancelledError):
            await probe


async def test_a_router_that_reports_the_network_unreachable_means_no_answer(monkeypatch):
    async def unreachable(*_, **__):
        raise OSError(errno.ENETUNREACH, "Network is unreachable")

    monkeypatch.setattr(asyncio, "open_connection", unreachable)
    assert not await probes.answers(ADDRESS)


@pytest.mark.parametrize("number", [errno.ENETUNREACH, errno.EADDRNOTAVAIL])
async def test_an_address_that_this_machine_has_no_route_to_counts_as_working(monkeypatch, number):
    def no_route(*_):
        raise OSError(number, "no route")

    monkeypatch.setattr(socket.socket, "connect", no_route)
    assert await probes.answers(ADDRESS)
