"""A connection that bulk data has filled asks for BBR."""

import socket
from contextlib import suppress

import pytest

from pyswarm.transport.congestion import BulkSockets, request_bbr


def uses_bbr(connection):
    return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 3) == b"bbr"


@pytest.mark.skipif(not hasattr(socket, "TCP_CONGESTION"), reason="needs Linux")
def test_only_a_socket_with_a_backlog_changes():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as busy, socket.socket() as idle:
        request_bbr(server)
        for connection in (busy, idle):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
            connection.connect(server.getsockname())
        with suppress(BlockingIOError):
            while busy.send(bytes(65536), socket.MSG_DONTWAIT):
                pass
        sockets = BulkSockets()
        sockets.note_message(100)
        assert not uses_bbr(busy)
        sockets.note_message(65536)
        assert uses_bbr(busy) == uses_bbr(server), "as far as this kernel has it"
        assert not uses_bbr(idle)
