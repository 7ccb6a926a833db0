"""Accepts IPv6 connections to published ports and proxies them over IPv4, where the nftables rules forward them to
a task.

Every task has an IPv4 address, and many servers listen only on IPv4. So traffic to `[::]:PORT` is proxied, as with
Docker's userland proxy (`docker-proxy`), unless nftables routes it directly to a task that listens on IPv6. For a
proxied connection, the container sees the node as the client, and the connection is reset when the agent stops.
A port that is published on a single IPv6 address is always proxied.
"""

import asyncio
import contextlib
import errno
import logging
import socket
import struct
import sys
from collections import deque
from collections.abc import Mapping
from contextlib import AsyncExitStack
from ipaddress import IPv6Address

from node_agent.network.tcp_proxy import SERVING, LocalPort, Target, TcpProxy, send_port
from pyswarm.host.limits import is_scarce
from pyswarm.host.subprocesses import DIE_WITH_PARENT, spawn
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import Background

_log = logging.getLogger(__name__)

BURST_CONNECTIONS, BURST_SECONDS = 50, 2.0
"""When this many connections arrive within this many seconds, a helper process takes over proxying them."""
_BACKLOG = 1024
_PORT_BATCH = 100
"""How many ports are opened or closed before yielding to the event loop."""
_HELPER_TIMEOUT = 1.0
"""Seconds allowed for sending a port to the helper process."""
_NO_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
_IP_FREEBIND = 15
"""From linux/in.h. It applies to IPv6 sockets too."""
_UDP_IDLE = 60.0
"""Seconds after which an idle UDP client is dropped."""
_UDP_CLIENTS = 4096
"""The maximum number of UDP clients per port. The one that has been idle longest is evicted."""
_PKTINFO = struct.Struct("16s4x")
"""`struct in6_pktinfo`, without the interface: routing chooses it."""

_Client = tuple[tuple[str, int], bytes]
"""A UDP client, and the address that it called, from which replies must come; empty lets the kernel choose."""
Port = tuple[str, str, int]
"""IPv6 address (`::` for all), protocol (`tcp` or `udp`) and number."""


class Relay:
    """Listens on IPv6 on published ports, and proxies the connections to IPv4.

    While there are few connections, the agent proxies them itself. Under load a helper process takes over, so that
    proxying does not delay the DNS server, which also runs in the agent.
    """

    def __init__(self) -> None:
        self._proxy: TcpProxy | None = None
        self._served: dict[Port, Target] = {}
        self._listeners: dict[LocalPort, socket.socket] = {}
        """The TCP listeners."""
        self._datagrams: dict[LocalPort, _Datagrams] = {}
        self._not_served: set[Port] = set()
        """The ports that another program uses on IPv6, kept so that the warning is logged once."""
        self._recent: deque[float] = deque(maxlen=BURST_CONNECTIONS)
        """The times of the latest connections that the agent accepted."""
        self.accepted = 0
        """The number of connections that the agent accepted itself."""
        self._jobs = Background()
        self._helper_task: asyncio.Task[None] | None = None
        self.helper: socket.socket | None = None
        """The control socket of the helper process, while it runs."""

    @property
    def any_blocked(self) -> bool:
        """Whether a port could not be opened, so that `serve` should be repeated."""
        return bool(self._not_served)

    async def serve(self, wanted: Mapping[Port, Target]) -> None:
        """Listen on exactly these ports, proxying each to its target. Existing connections on a removed port stay
        open."""
        self._proxy = self._proxy or TcpProxy(self._on_accepted)
        changed = [port for port, target in self._served.items() if wanted.get(port) != target]
        for number, port in enumerate(changed, 1):
            self._stop_serving(port)
            if number % _PORT_BATCH == 0:
                await asyncio.sleep(0)
        self._not_served &= wanted.keys()
        for number, port in enumerate([port for port in wanted if port not in self._served], 1):
            try:
                self._listen(port, wanted[port])
                self._served[port] = wanted[port]
                self._not_served.discard(port)
            except OSError as exc:
                self._warn(port, exc)
                if exc.errno == errno.EMFILE:
                    break
            if number % _PORT_BATCH == 0:
                await asyncio.sleep(0)

    def _warn(self, port: Port, exc: OSError) -> None:
        if exc.errno not in _NO_IPV6 and port not in self._not_served:
            self._not_served.add(port)
            host, protocol, number = port
            address = hostport.join(host, number)
            _log.warning(
                "published port %s/%s is not open to IPv6 clients on this node: %s", address, protocol, exc
            )

    def _listen(self, port: Port, target: Target) -> None:
        host, protocol, number = port
        local = host, number
        listening = _check_descriptor_reserve(open_listener(port))
        if protocol == "udp":
            self._datagrams[local] = _Datagrams(listening, target)
            return
        assert self._proxy is not None, "the TCP proxy is created first"
        self._listeners[local] = listening
        self._proxy.add(local, listening, target)
        self._send_to_helper(local, listening, target)

    def _stop_serving(self, port: Port) -> None:
        host, protocol, number = port
        local = host, number
        del self._served[port]
        if protocol == "udp":
            self._datagrams.pop(local).close()
            return
        assert self._proxy is not None, "the port has a listener"
        self._send_to_helper(local, None)
        del self._listeners[local]
        self._proxy.drop(local)

    async def close(self) -> None:
        await self.serve({})
        await self._jobs.end()
        if self._proxy is not None:
            await self._proxy.close()

    # ----------------------------------------------------------------- helper process under load

    def _on_accepted(self) -> None:
        """Count an accepted connection. If connections arrive at a high rate, start a helper process to take over the
        proxying."""
        now = asyncio.get_running_loop().time()
        self._recent.append(now)
        self.accepted += 1
        many = len(self._recent) == BURST_CONNECTIONS and now - self._recent[0] < BURST_SECONDS
        if many and (self._helper_task is None or self._helper_task.done()):
            self._helper_task = self._jobs.start(
                self._run_helper(), name="proxy IPv6 clients in a helper process"
            )

    def _send_to_helper(
        self, port: LocalPort, listening: socket.socket | None, target: Target = ("", 0)
    ) -> None:
        if self.helper is None or self._helper_task is None:
            return
        try:
            send_port(self.helper, port, listening, target)
        except OSError:  # it has exited or is hung: accept the connections here again
            self._helper_task.cancel()

    async def _run_helper(self) -> None:
        """Run the helper process, which accepts new connections until it exits after being idle."""
        assert self._proxy is not None, "the agent's TCP proxy exists"
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        async with AsyncExitStack() as stack:
            stack.enter_context(ours)
            stack.enter_context(theirs)
            command = (*DIE_WITH_PARENT, sys.executable, "-m", "node_agent.network.tcp_proxy")
            try:
                process = await stack.enter_async_context(
                    spawn(
                        *command, str(theirs.fileno()), stdout=None, stderr=None, pass_fds=[theirs.fileno()]
                    )
                )
            except OSError as exc:
                _log.warning(
                    "cannot start the IPv6 proxy process, so the agent proxies all clients itself: %s", exc
                )
                return
            theirs.close()
            try:
                await self._hand_over(ours)
                await process.wait()
            finally:
                self.helper = None
                self._proxy.pause(False)
                self._recent.clear()

    async def _hand_over(self, helper: socket.socket) -> None:
        """Wait until the helper process that takes over the proxying is ready, and then send it the listening
        sockets."""
        assert self._proxy is not None, "the agent's TCP proxy exists"
        helper.setblocking(False)
        if await asyncio.get_running_loop().sock_recv(helper, len(SERVING)) != SERVING:
            return
        helper.settimeout(_HELPER_TIMEOUT)
        for (host, number), listening in self._listeners.items():
            send_port(helper, (host, number), listening, self._served[host, "tcp", number])
        self.helper = helper
        self._proxy.pause(True)


def _check_descriptor_reserve(listener: socket.socket) -> socket.socket:
    """Return the listening socket, or close it and raise OSError if the agent is running short of file descriptors."""
    if is_scarce(listener.fileno()):
        listener.close()
        raise OSError(
            errno.EMFILE,
            "cannot listen on more ports: the agent is close to its limit of open files (ulimit -n)",
        )
    return listener


def open_listener(port: Port) -> socket.socket:
    """Listen on the port over IPv6 only. Its IPv4 side is reserved separately."""
    host, protocol, number = port
    kind = socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM
    # This turns the zone of `fe80::1%eth0` into an interface index.
    *_, address = socket.getaddrinfo(host, number, socket.AF_INET6, kind, flags=socket.AI_NUMERICHOST)[0]
    listener = socket.socket(socket.AF_INET6, kind | socket.SOCK_NONBLOCK)
    try:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        # The node may get the address later, as after a boot or the move of a floating address.
        listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        if protocol == "udp":
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            listener.bind(address)
        else:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(address)
            listener.listen(_BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


class _Datagrams:
    """Proxies one UDP port, with one socket per client so that replies reach the right one."""

    def __init__(self, listener: socket.socket, target: Target) -> None:
        self._listener = listener
        self._target = target
        self._loop = asyncio.get_running_loop()
        self._clients: dict[_Client, tuple[socket.socket, asyncio.TimerHandle]] = {}
        """Ordered with the longest idle client first."""
        self._loop.add_reader(listener, self._forward_request)

    def _forward_request(self) -> None:
        with contextlib.suppress(OSError):  # there is no listener: drop the packet, as UDP does
            data, ancillary, _, sender = self._listener.recvmsg(65536, socket.CMSG_SPACE(_PKTINFO.size))
            (called,) = _PKTINFO.unpack(ancillary[0][2])
            client = sender, b"" if IPv6Address(called).is_multicast else called
            upstream = self._clients[client][0] if client in self._clients else self._open(client)
            self._reset_idle_timer(client, upstream)
            upstream.send(data)

    def _open(self, client: _Client) -> socket.socket:
        if len(self._clients) >= _UDP_CLIENTS:
            self._close_client(next(iter(self._clients)))
        upstream = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        upstream.connect(self._target)
        self._loop.add_reader(upstream, self._forward_reply, client, upstream)
        return upstream

    def _forward_reply(self, client: _Client, upstream: socket.socket) -> None:
        with contextlib.suppress(OSError):
            source = socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, _PKTINFO.pack(client[1])
            self._listener.sendmsg([upstream.recv(65536)], [source], 0, client[0])
            self._reset_idle_timer(client, upstream)

    def _reset_idle_timer(self, client: _Client, upstream: socket.socket) -> None:
        """Restart the client's idle timer."""
        if known := self._clients.pop(client, None):
            known[1].cancel()
        self._clients[client] = upstream, self._loop.call_later(_UDP_IDLE, self._close_client, client)

    def _close_client(self, client: _Client) -> None:
        upstream, timer = self._clients.pop(client)
        timer.cancel()
        self._loop.remove_reader(upstream)
        upstream.close()

    def close(self) -> None:
        self._loop.remove_reader(self._listener)
        self._listener.close()
        for client in list(self._clients):
            self._close_client(client)
