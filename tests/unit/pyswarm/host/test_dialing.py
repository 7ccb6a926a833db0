"""Outgoing connections reach a server whose first addresses lose all packets."""

import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from manager.notifications.ping import ping
from pyswarm.host import dialing
from pyswarm.images.registry_http import Credentials, RegistryHost
from tests.unit.timing import DEADLINE

HOST = "dual.test"


class Accepting(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"1")

    do_POST = do_GET


@pytest.fixture
def silent():
    """An address that ignores connections, because its backlog is full."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.socket() as waiting:
        waiting.connect(server.getsockname())
        yield socket.AF_INET, server.getsockname()


@pytest.fixture
def working():
    with HTTPServer(("127.0.0.1", 0), Accepting) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield socket.AF_INET, server.server_address
        server.shutdown()


@pytest.fixture
def resolve_to(monkeypatch):
    def install(*addresses):
        entries = [(family, socket.SOCK_STREAM, 0, "", address) for family, address in addresses]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: entries)

    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(dialing, "ATTEMPT_DELAY", 0.001)
    return install


def ask_registry():
    registry = RegistryHost(HOST, Credentials(), unverified=True, local=True, timeout=DEADLINE)
    return registry.ask("GET", "/v2/", "", {})[1] == b"1"


CLIENTS = {
    "registry": ask_registry,
    "heartbeat": lambda: ping(f"http://{HOST}") is None,
}


@pytest.mark.parametrize("client", CLIENTS)
def test_silent_addresses_do_not_hold_up_a_request(client, resolve_to, silent, working):
    resolve_to(*[silent] * 100, working)  # too many to wait for in turn
    assert CLIENTS[client]()


def test_the_second_attempt_uses_the_other_family(resolve_to):
    ipv6, ipv4 = (socket.AF_INET6, ("::1", 1)), (socket.AF_INET, ("127.0.0.1", 1))
    resolve_to(ipv6, ipv6, ipv6, ipv4)
    assert dialing._resolve(HOST, 1) == [ipv6, ipv4, ipv6, ipv6]


def test_a_connection_fails_only_when_all_addresses_have(resolve_to, silent, working):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        refusing = socket.AF_INET, unused.getsockname()
        resolve_to(refusing, working)
        with dialing.connect(HOST, 1, DEADLINE) as connection:
            assert (connection.getpeername(), connection.gettimeout()) == (working[1], DEADLINE)
        resolve_to(refusing, refusing)
        with pytest.raises(ConnectionRefusedError):
            dialing.connect(HOST, 1, DEADLINE)
        resolve_to(silent, refusing)
        with pytest.raises(TimeoutError):
            dialing.connect(HOST, 1, 0.01)
