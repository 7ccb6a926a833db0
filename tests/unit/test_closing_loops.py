"""The loop of a test ends the TLS connections that were closed, whatever their peers do."""

import asyncio
import socket
import ssl

import pytest

from tests.integration.registry_front import write_certificate


@pytest.fixture(scope="module")
def ends():
    """Two connected sockets. The first must be closed by the end of the test's loop."""
    near, far = socket.socketpair()
    with near, far:
        yield near, far
        assert near.fileno() == -1


async def test_a_peer_that_never_confirms_keeps_no_connection_open(ends, tmp_path):
    certificate, tls = tmp_path / "server.crt", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    write_certificate(certificate, "app.test")
    tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
    trust = ssl.create_default_context(cafile=certificate)
    (_, writer), peer = await asyncio.gather(
        asyncio.open_connection(sock=ends[0], ssl=trust, server_hostname="app.test"),
        asyncio.to_thread(tls.wrap_socket, ends[1].dup(), server_side=True),
    )
    peer.close()  # the second socket keeps the connection open
    writer.close()
