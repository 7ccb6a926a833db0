"""Published ports for clients that come by IPv6: taken here, and handed on to the IPv4 rules.

Every task has an IPv4 address, and many servers listen at that alone. What comes to `[::]:PORT`, and is not led to IPv6
servers by packet rules, is therefore carried by a process, as Docker's userland proxy does: the container sees the node
as its client, and these connections end with the agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import socket
import sys
from collections import deque
from collections.abc import Mapping
from typing import cast

from node_agent.network.tcp_proxy import SERVING, Carrier, Target, tell
from pyswarm.concurrency import Background

_log = logging.getLogger(__name__)

MANY, WITHIN = 50, 2.0
"""So many connections in so many seconds are left to a process of its own."""
_BACKLOG = 1024
_PATIENCE = 1.0
"""Seconds that the process may take to hear of a port."""
_NO_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
_UDP_IDLE = 60.0
"""Seconds after which a UDP client that neither sends nor gets anything is forgotten."""
_UDP_CLIENTS = 4096
"""Of one port; who was silent for longest makes room."""

Port = tuple[str, int]
"""Protocol (`tcp` or `udp`) and number."""


class Relay:
    """Listeners by port, and the connections that came in through them. A few are carried here; where clients come in
    numbers, a process of its own takes them, so that nobody's names wait for them."""

    def __init__(self) -> None:
        self._carrier: Carrier | None = None
        self._served: dict[Port, Target] = {}
        self._listeners: dict[int, socket.socket] = {}
        """Of TCP."""
        self._datagrams: dict[int, asyncio.DatagramTransport] = {}
        self._not_served: set[Port] = set()
        """Ports that another program has for IPv6: said once."""
        self._recent: deque[float] = deque(maxlen=MANY)
        """When the last connections were taken here."""
        self.carried = 0
        """Connections taken here."""
        self._jobs = Background()
        self._helping: asyncio.Task[None] | None = None
        self.helper: socket.socket | None = None
        """The way to the process that takes the connections, while there is one."""

    async def serve(self, wanted: Mapping[Port, Target]) -> None:
        """Listen on these ports and no others, for the address and port that each stands for. Connections of ports
        that are given up go on."""
        self._carrier = self._carrier or Carrier(self._taken)
        for port, target in list(self._served.items()):
            if wanted.get(port) != target:
                self._give_up(port)
        self._not_served &= wanted.keys()
        for port, target in wanted.items():
            if port not in self._served:
                try:
                    await self._listen(port, target)
                    self._served[port] = target
                except OSError as exc:
                    self._warn(port, exc)

    def _warn(self, port: Port, exc: OSError) -> None:
        if exc.errno not in _NO_IPV6 and port not in self._not_served:
            self._not_served.add(port)
            _log.warning(
                "published port %d/%s is not open to IPv6 clients on this node: %s", port[1], port[0], exc
            )

    async def _listen(self, port: Port, target: Target) -> None:
        protocol, number = port
        if protocol == "udp":
            endpoint = asyncio.get_running_loop().create_datagram_endpoint(
                lambda: _Datagrams(target), sock=_udp_listener(number)
            )
            self._datagrams[number] = (await endpoint)[0]
            return
        assert self._carrier is not None, "it is made first"
        listening = socket.create_server(("::", number), family=socket.AF_INET6, backlog=_BACKLOG)
        listening.setblocking(False)
        self._listeners[number] = listening
        self._carrier.add(number, listening, target)
        self._tell_helper(number, listening, target)

    def _give_up(self, port: Port) -> None:
        protocol, number = port
        del self._served[port]
        if protocol == "udp":
            self._datagrams.pop(number).close()
            return
        assert self._carrier is not None, "it has the port"
        self._tell_helper(number, None)
        del self._listeners[number]
        self._carrier.drop(number)

    async def close(self) -> None:
        await self.serve({})
        await self._jobs.end()
        if self._carrier is not None:
            await self._carrier.close()

    # ------------------------------------------------------------------------------ many clients

    def _taken(self) -> None:
        """A connection was taken here: are there many?"""
        now = asyncio.get_running_loop().time()
        self._recent.append(now)
        self.carried += 1
        many = len(self._recent) == MANY and now - self._recent[0] < WITHIN
        if many and (self._helping is None or self._helping.done()):
            self._helping = self._jobs.start(self._be_helped(), name="carry many IPv6 clients")

    def _tell_helper(self, port: int, listening: socket.socket | None, target: Target = ("", 0)) -> None:
        if self.helper is None or self._helping is None:
            return
        try:
            tell(self.helper, port, listening, target)
        except OSError:  # it has just ended, or hangs: the connections are ours again
            self._helping.cancel()

    async def _be_helped(self) -> None:
        """Leave new connections to a process of its own until it ends, for want of clients."""
        assert self._carrier is not None, "it had the clients until now"
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with ours, theirs:
            try:
                process = await asyncio.create_subprocess_exec(
                    *("setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "node_agent.network.tcp_proxy"),
                    str(theirs.fileno()),
                    stdin=asyncio.subprocess.DEVNULL,
                    pass_fds=[theirs.fileno()],
                )
            except OSError as exc:
                _log.warning("many IPv6 clients are carried by the agent itself: %s", exc)
                return
            theirs.close()
            try:
                await self._hand_over(ours)
                await process.wait()
            finally:
                self.helper = None
                self._carrier.pause(False)
                self._recent.clear()
                if process.returncode is None:
                    process.kill()
                    await process.wait()

    async def _hand_over(self, helper: socket.socket) -> None:
        """Tell the process of the ports, once it is ready for them."""
        assert self._carrier is not None, "it had the clients until now"
        helper.setblocking(False)
        if await asyncio.get_running_loop().sock_recv(helper, len(SERVING)) != SERVING:
            return
        helper.settimeout(_PATIENCE)
        for number, listening in self._listeners.items():
            tell(helper, number, listening, self._served["tcp", number])
        self.helper = helper
        self._carrier.pause(True)


def _udp_listener(port: int) -> socket.socket:
    """Of IPv6 alone: the port's IPv4 side is held apart."""
    listener = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    try:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.setblocking(False)
        listener.bind(("::", port))
    except OSError:
        listener.close()
        raise
    return listener


class _Datagrams(asyncio.DatagramProtocol):
    """One UDP port: a socket for each client, so that answers find their way back."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._loop = asyncio.get_running_loop()
        self._clients: dict[tuple[str, int], tuple[socket.socket, asyncio.TimerHandle]] = {}
        """Who was silent for longest first."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        known = self._clients.get(addr)
        there = known[0] if known is not None else self._open(addr)
        self._keep(addr, there)
        with contextlib.suppress(OSError):  # nobody is there, as with any UDP port
            there.send(data)

    def _open(self, client: tuple[str, int]) -> socket.socket:
        if len(self._clients) >= _UDP_CLIENTS:
            self._forget(next(iter(self._clients)))
        there = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        there.connect(self._target)
        self._loop.add_reader(there, self._answer, client, there)
        return there

    def _answer(self, client: tuple[str, int], there: socket.socket) -> None:
        with contextlib.suppress(OSError):
            self._transport.sendto(there.recv(65536), client)
            self._keep(client, there)

    def _keep(self, client: tuple[str, int], there: socket.socket) -> None:
        """Begin its time anew."""
        if known := self._clients.pop(client, None):
            known[1].cancel()
        self._clients[client] = there, self._loop.call_later(_UDP_IDLE, self._forget, client)

    def _forget(self, client: tuple[str, int]) -> None:
        there, timer = self._clients.pop(client)
        timer.cancel()
        self._loop.remove_reader(there)
        there.close()

    def connection_lost(self, exc: Exception | None) -> None:
        for client in list(self._clients):
            self._forget(client)
