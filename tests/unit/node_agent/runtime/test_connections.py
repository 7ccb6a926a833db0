"""Detecting a container's open client connections, from /proc/net rows (recorded on Linux 6) and from real sockets."""

from __future__ import annotations

import os
import socket
from contextlib import closing
from pathlib import Path

import pytest

from node_agent.runtime.connections import bound, clients, connected

LISTENS = "   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1"
LISTENS_V6 = (
    "   0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000"
)
RESOLVER = "   1: 0B00007F:0035 00000000:0000 {} 00000000:00000000 00:00000000 00000000     0        0 1 1"
CLIENT = "   2: 0200000A:0050 0300000A:C350 {} 00000000:00000000 00:00000000 00000000     0        0 2 1"
CLIENT_V6 = (
    "   2: 0000000000000000FFFF00000200000A:0050 0000000000000000FFFF00000300000A:C350 {} 00000000:00000000"
)
OUTBOUND = "   3: 0200000A:C351 0400000A:1538 01 00000000:00000000 00:00000000 00000000     0        0 3 1"
LOOPBACK = "   4: 0100007F:0050 0100007F:C352 01 00000000:00000000 00:00000000 00000000     0        0 4 1"
LOOPBACK_V6 = "   4: 0000000000000000FFFF00000100007F:0050 0000000000000000FFFF00000100007F:C352 01 0:0"


@pytest.mark.parametrize("state", ["01", "03", "04", "08", "09"])
@pytest.mark.parametrize("rows", [(LISTENS, CLIENT), (LISTENS_V6, CLIENT_V6)])
def test_a_client_is_connected(rows: tuple[str, str], state: str) -> None:
    assert connected([rows[0], RESOLVER.format("0A"), rows[1].format(state)])


@pytest.mark.parametrize(
    "rows",
    [
        (),
        (LISTENS, RESOLVER.format("0A")),
        (LISTENS, CLIENT.format("06")),
        (LISTENS, CLIENT.format("05")),
        (LISTENS, OUTBOUND),
        (LISTENS, LOOPBACK),
        (LISTENS_V6, LOOPBACK_V6),
        (CLIENT.format("01"),),
    ],
)
def test_no_client_is_connected(rows: tuple[str, ...]) -> None:
    assert not connected(rows)


def test_an_unconnected_udp_socket_counts_as_a_server() -> None:
    assert bound(["  1: 00000000:0035 00000000:0000 07 0:0"])
    assert not bound([RESOLVER.format("07"), "  1: 0200000A:C350 0100000A:0035 01 0:0"])


def test_a_process_that_has_exited_has_no_clients() -> None:
    assert not clients(2**22 + 1)


def test_a_real_connection() -> None:
    """The test rewrites the address, because loopback connections are ignored."""
    with closing(socket.socket()) as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        with closing(socket.create_connection(server.getsockname())):
            accepted, _ = server.accept()
            port = f"{server.getsockname()[1]:04X}"
            table = Path(f"/proc/{os.getpid()}/net/tcp").read_text()
            accepted.close()
    rows = [row for row in table.splitlines() if port in row]
    assert not connected(rows)
    assert connected([row.replace("0100007F", "0200000A") for row in rows])
