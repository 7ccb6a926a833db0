"""pyswarm's programs ask for BBR on connections that bulk data has filled. The library changes no socket."""

import socket
import sys
from contextlib import suppress

import pytest

from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.specs import ConfigSpec
from pyswarm.transport import rpc
from pyswarm.transport.congestion import BulkSockets, request_bbr

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
LARGE = 65536


def uses_bbr(connection):
    return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 3) == b"bbr"


def fill(connection):
    with suppress(BlockingIOError):
        while True:
            connection.send(bytes(LARGE), socket.MSG_DONTWAIT)


@pytest.fixture
def connection():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as connection:
        request_bbr(server)
        if not uses_bbr(server):
            pytest.skip("needs BBR")
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
        connection.connect(server.getsockname())
        yield connection


@pytest.mark.parametrize("case", ["bulk", "small message", "no backlog", "inherited"])
def test_a_program_changes_only_its_own_sockets_with_bulk_data(connection, case):
    if case != "no backlog":
        fill(connection)
    connection.set_inheritable(case == "inherited")
    sockets = BulkSockets()
    sockets.enable()
    sockets.note_message(100 if case == "small message" else LARGE)
    assert uses_bbr(connection) == (case == "bulk")


@pytest.mark.parametrize("is_enabled", [False, True], ids=["library", "program"])
async def test_a_large_request_changes_no_socket_of_the_librarys_caller(
    connection, tmp_path, monkeypatch, is_enabled
):
    monkeypatch.setattr(rpc, "BULK_SOCKETS", BulkSockets())
    if is_enabled:
        rpc.BULK_SOCKETS.enable()
    fill(connection)
    async with Client(f"unix:{tmp_path}/none") as client:
        with pytest.raises(Unavailable):
            await client.create(ConfigSpec(name="large", data=bytes(LARGE)))
    assert uses_bbr(connection) == is_enabled
