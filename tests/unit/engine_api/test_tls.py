"""Hijacked connections over real TLS."""

import asyncio
import select
import socket
import ssl
import time
from contextlib import suppress
from pathlib import Path

import pytest
from aiohttp import web

from engine_api.http.streams import Connection
from engine_api.http.tls import accept_tls
from pyswarm.transport import pki
from tests.unit.timing import DEADLINE

INPUT = bytes(range(256)) * 8192
"""More than the buffers hold, so that both directions pause."""


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_output_continues_after_the_client_ends_its_input(
    tmp_path: Path, version: ssl.TLSVersion
) -> None:
    root, pem = pki.create_root(time.time()), tmp_path / "server.pem"
    pair = pki.issue(root, pki.Subject("m1", "manager", "test"), time.time())
    pem.write_bytes(pair.cert + pair.key)
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(pem)
    client.check_hostname, client.verify_mode, client.maximum_version = False, ssl.CERT_NONE, version
    half_closed, loop = asyncio.Event(), asyncio.get_running_loop()
    ours, theirs = socket.socketpair()

    async def echo_at_the_end(request: web.Request) -> web.StreamResponse:
        connection, received = Connection(request, terminal=True), b""
        while chunk := await connection.read():
            received += chunk
        await half_closed.wait()
        await connection.write("stdout", received)
        return connection.close()

    def attach() -> bytes:
        theirs.settimeout(DEADLINE)
        with client.wrap_socket(theirs) as tls:
            tls.sendall(b"POST / HTTP/1.1\r\nHost: docker\r\nUpgrade: tcp\r\n\r\n")
            assert tls.recv().startswith(b"HTTP/1.1 101")
            tls.sendall(INPUT)
            select.select([], [tls], [])
            tls.setblocking(False)
            with suppress(ssl.SSLWantReadError):
                tls.unwrap()  # sends close_notify
            tls.settimeout(DEADLINE)
            loop.call_soon_threadsafe(half_closed.set)
            output = b""
            with suppress(ssl.SSLZeroReturnError):
                while chunk := tls.recv(len(INPUT)):
                    output += chunk
            return output

    accepting = accept_tls(web.Server(echo_at_the_end), ours, server, DEADLINE)
    _, output = await asyncio.gather(accepting, asyncio.to_thread(attach))
    assert len(output) == len(INPUT)
    assert output == INPUT
