"""Finds out whether a container's ports accept connections from the network, and why not."""

import asyncio
import socket
import ssl
from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from node_agent.network import namespaces
from node_agent.runtime import connections
from node_agent.runtime.connections import SocketAddress
from pyswarm.errors import PyswarmError
from pyswarm.objects import Reason
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.retrying import poll
from pyswarm.rules.tasks.readiness import select_server_ports
from pyswarm.rules.tasks.route_ports import first_http
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_ANY_IPV4, _ANY_IPV6 = ip_address("0.0.0.0"), ip_address("::")
_RESOLVER = ip_address("127.0.0.11")
_CONNECT_TIMEOUT = 1.0
_FIRST_PAUSE, _MAX_PAUSE = 0.01, 0.25
_MAX_NAMED = 5
_TLS_ALERT, _TLS_HANDSHAKE = b"\x15", b"\x16"


class OpenPorts:
    """Reads the ports on which others can reach one container.

    Listing its sockets takes a hundred times as long as counting them, so it lists them only when their number has
    changed, or when the last list is too old."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._counts: dict[str, int] = {}
        self._read_at = 0.0
        self._ports = frozenset[int]()

    async def read(self, pid: int, max_age: float) -> frozenset[int]:
        counts, now = connections.count_sockets(pid), self._clock.monotonic()
        if counts != self._counts or now - self._read_at >= max_age:
            listeners = await asyncio.to_thread(connections.listeners, pid)
            self._ports = frozenset(listener.port for listener in listeners if not listener.host.is_loopback)
            self._counts, self._read_at = counts, now
        return self._ports


async def until_accepting(pid: int, ports: Collection[int]) -> None:
    """Connect to each of the open `ports` once, and wait until the server has accepted one of these connections.

    An open port is not enough: gunicorn, for one, opens it before it loads the application."""
    for port in ports:
        await asyncio.to_thread(_accepts, pid, "127.0.0.1", port)

    def is_accepting() -> bool:
        return any(not connections.count_unaccepted(pid, port) for port in ports)

    await poll(lambda: asyncio.to_thread(is_accepting), pause=_FIRST_PAUSE, max_pause=_MAX_PAUSE)


def closed_port(
    pid: int, address: str, ports: Collection[int], tls_ports: Collection[int] = ()
) -> Reason | None:
    """Return why one of `ports` is closed at the IPv4 `address` in the network namespace of process `pid`, or None
    if all are open. Those in `tls_ports` must also answer in TLS. Blocks."""
    listeners = {listener for listener in connections.listeners(pid) if listener.host != _RESOLVER}
    for port in sorted(ports):
        hosts = {listener.host for listener in listeners if listener.port == port}
        if hosts & {_ANY_IPV4, ip_address(address)}:
            continue
        # /proc does not show whether a socket on [::] accepts IPv4 too.
        if _ANY_IPV6 not in hosts or not _accepts(pid, address, port):
            return explain(
                port, [other for other in listeners if other.port == port or other.port not in ports]
            )
    for port in sorted(tls_ports):
        if not _answers_tls(pid, address, port):
            return reason(Code.NOT_SERVING_TLS, port=port)
    return None


def _answers_tls(pid: int, address: str, port: int) -> bool:
    """A server that requires a host name may send an alert or close the connection, so both count."""
    hello = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    try:
        with namespaces.run_in(Path(f"/proc/{pid}/ns/net"), socket.socket) as probe:
            probe.settimeout(_CONNECT_TIMEOUT)
            probe.connect((address, port))
            probe.sendall(hello.read())
            return probe.recv(1) in (_TLS_HANDSHAKE, _TLS_ALERT, b"")
    except (OSError, PyswarmError) as error:
        return isinstance(error, ConnectionResetError)


def _accepts(pid: int, address: str, port: int) -> bool:
    try:
        with namespaces.run_in(Path(f"/proc/{pid}/ns/net"), socket.socket) as probe:
            probe.settimeout(_CONNECT_TIMEOUT)
            probe.connect((address, port))
    except OSError, PyswarmError:  # also if the process has just exited
        return False
    return True


def explain(port: int, listeners: Collection[SocketAddress]) -> Reason:
    """Return why `port` is closed to the network in a container that has these listening sockets."""
    if addresses := sorted(str(listener) for listener in listeners if listener.port == port):
        return reason(
            Code.LISTENS_ON_OTHER_ADDRESS, addresses=" and ".join(addresses[:_MAX_NAMED]), port=port
        )
    if others := sorted({listener.port for listener in listeners}):
        return reason(
            Code.LISTENS_ON_OTHER_PORT,
            ports=" and ".join(map(str, others[:_MAX_NAMED])),
            port=port,
            http_port=first_http(sorted(select_server_ports(others))) or "",
        )
    return reason(Code.NOT_LISTENING, port=port)
