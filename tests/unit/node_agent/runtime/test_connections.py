"""Detecting a container's open client connections, from /proc/net rows (recorded on Linux 6) and from real sockets."""

import os
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from node_agent.runtime import connections
from node_agent.runtime.connections import bound, clients, connected, listeners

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


SERVER = """
import socket, subprocess, sys
subprocess.run("ip link set lo up && ip address add 10.0.0.2/32 dev lo", shell=True, check=True)
input("empty\\n")
family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
server = socket.create_server((sys.argv[1], 80), family=family, dualstack_ipv6=family == socket.AF_INET6)
input("listening\\n")
client = socket.create_connection(("10.0.0.2", 80))
accepted = server.accept()
input("connected\\n")
"""


@pytest.mark.root
@pytest.mark.parametrize(("address", "tables"), [("0.0.0.0", {"tcp"}), ("::", {"tcp", "tcp6"})])
def test_only_the_tables_that_have_sockets_are_read(address, tables, monkeypatch) -> None:
    read, rows = set(), connections._rows
    monkeypatch.setattr(connections, "_rows", lambda pid, table: read.add(table) or rows(pid, table))
    command = ["unshare", "--net", sys.executable, "-u", "-c", SERVER, address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        for step, expected in (("empty", set()), ("listening", set()), ("connected", tables)):
            assert server.stdout.readline() == f"{step}\n"
            read.clear()
            assert clients(server.pid) == (step == "connected")
            assert read - {"udp", "udp6"} == expected
            assert {each.port for each in listeners(server.pid)} == (set() if step == "empty" else {80})
            print(file=server.stdin, flush=True)
