"""TCP connections carried from where clients come to where servers are, each way until both ends have said all.

`python -m node_agent.network.tcp_proxy FD` does it in a process of its own, for the agent at the other end of FD: it is
told of ports with their listening sockets, and ends with the agent, or when no client has come for a while.
"""

from __future__ import annotations

import asyncio
import errno
import json
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from pyswarm.concurrency import Background
from pyswarm.host.limits import raise_file_limit

IDLE = 60.0
"""Seconds without a connection after which the process ends: the agent takes the next one."""
SERVING = b"serving"
"""What the process says once it takes connections."""
_NO_MORE = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_PAUSE = 1.0
"""Seconds until the next attempt when the machine has no descriptor left for a connection."""
_AT_ONCE = 64
"""Connections that are taken before others have their turn."""
_MESSAGE = 4096
_RESET = struct.pack("@ii", 1, 0)

Target = tuple[str, int]
"""Address and port."""


class Carrier:
    """Takes the connections of listening sockets, by port, and carries them."""

    def __init__(self, taken: Callable[[], None] = lambda: None) -> None:
        """`taken` is told of each connection."""
        self._taken = taken
        self._listeners: dict[int, tuple[socket.socket, Target]] = {}
        self._paused = False
        self._talks = Background()
        self._loop = asyncio.get_running_loop()

    @property
    def busy(self) -> bool:
        return bool(self._talks)

    def add(self, port: int, listening: socket.socket, target: Target) -> None:
        """Take what comes there, from now on; the socket is the carrier's."""
        self.drop(port)
        self._listeners[port] = listening, target
        self._resume(port)

    def drop(self, port: int) -> None:
        """Take nothing more there. What was taken goes on."""
        if (listener := self._listeners.pop(port, None)) is not None:
            self._loop.remove_reader(listener[0])
            listener[0].close()

    def pause(self, paused: bool) -> None:
        """Leave new connections to another process, or take them again."""
        self._paused = paused
        for port, (listening, _) in self._listeners.items():
            self._loop.remove_reader(listening)
            self._resume(port)

    async def close(self) -> None:
        """End all of it."""
        for port in list(self._listeners):
            self.drop(port)
        await self._talks.end()

    def _take(self, port: int) -> None:
        listening, target = self._listeners[port]
        for _ in range(_AT_ONCE):
            try:
                client, _ = listening.accept()
            except OSError as error:  # mostly: there is none left, or another process was quicker
                if error.errno in _NO_MORE:
                    self._loop.remove_reader(listening)
                    self._loop.call_later(_PAUSE, self._resume, port)
                return
            client.setblocking(False)
            self._talks.start(_carry(client, target), f"client of port {port}")
            self._taken()

    def _resume(self, port: int) -> None:
        if port in self._listeners and not self._paused:
            self._loop.add_reader(self._listeners[port][0], self._take, port)


class _Talk:
    """What both ends of a connection know."""

    def __init__(self) -> None:
        self.over: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.broken = False
        self._said_all = 0

    def one_said_all(self) -> None:
        self._said_all += 1
        if self._said_all == 2:
            self._end()

    def lost(self, exc: Exception | None) -> None:
        self.broken |= exc is not None
        self._end()

    def _end(self) -> None:
        if not self.over.done():
            self.over.set_result(None)


class _End(asyncio.Protocol):
    """One end of a connection: what it hears, the other says."""

    def __init__(self, talk: _Talk) -> None:
        self.transport: asyncio.Transport | None = None
        self._talk = talk
        self._other: asyncio.Transport | None = None
        self._early = bytearray()
        """Heard before the other end was there."""
        self._said_all = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def join(self, other: asyncio.Transport) -> None:
        """Hand on to the other end what was heard, and all that will be."""
        self._other = other
        if self._early:
            other.write(bytes(self._early))
        if self._said_all:
            other.write_eof()

    def data_received(self, data: bytes) -> None:
        if self._other is None:
            self._early += data
        else:
            self._other.write(data)

    def eof_received(self) -> bool:
        """Keeps the connection open for the answer."""
        self._said_all = True
        if self._other is not None:
            with suppress(OSError):  # it has just gone
                self._other.write_eof()
        self._talk.one_said_all()
        return True

    def pause_writing(self) -> None:
        if self._other is not None:
            self._other.pause_reading()

    def resume_writing(self) -> None:
        if self._other is not None:
            self._other.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._talk.lost(exc)


async def _carry(client: socket.socket, target: Target) -> None:
    """One connection. A target that refuses has the client's reset."""
    loop = asyncio.get_running_loop()
    server = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        await loop.sock_connect(server, target)
    except (OSError, asyncio.CancelledError):
        server.close()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
        client.close()
        return
    talk = _Talk()
    here, there = _End(talk), _End(talk)
    try:
        await loop.connect_accepted_socket(lambda: here, client)
        await loop.create_connection(lambda: there, sock=server)
        assert here.transport is not None and there.transport is not None, "both are connected"
        here.join(there.transport)
        there.join(here.transport)
        await talk.over
    finally:
        for side in (here, there):
            if side.transport is not None:
                (side.transport.abort if talk.broken else side.transport.close)()


# ------------------------------------------------------------------------------------ the process


def tell(
    control: socket.socket, port: int, listening: socket.socket | None, target: Target = ("", 0)
) -> None:
    """Have the process at the other end take the connections of a port, or, without a socket, none any more."""
    message = json.dumps([port, *target]).encode()
    socket.send_fds(control, [message], [listening.fileno()] if listening is not None else [])


async def _serve(control: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    ended, last = asyncio.Event(), loop.time()

    def taken() -> None:
        nonlocal last
        last = loop.time()

    carrier = Carrier(taken)

    def hear() -> None:
        data, descriptors, _, _ = socket.recv_fds(control, _MESSAGE, 1)
        if not data:
            ended.set()  # the agent has
            return
        port, *target = json.loads(data)
        if descriptors:
            carrier.add(port, socket.socket(fileno=descriptors[0]), (target[0], target[1]))
        else:
            carrier.drop(port)

    control.setblocking(False)
    loop.add_reader(control, hear)
    control.send(SERVING)
    while not ended.is_set() and (carrier.busy or loop.time() - last < IDLE):
        with suppress(TimeoutError):
            async with asyncio.timeout(IDLE / 4):
                await ended.wait()
    await carrier.close()


if __name__ == "__main__":
    raise_file_limit()
    asyncio.run(_serve(socket.socket(fileno=int(sys.argv[1]))))
