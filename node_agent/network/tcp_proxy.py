"""A TCP proxy that copies data in both directions until both sides have closed.

`python -m node_agent.network.tcp_proxy FD` runs it as a helper process. The agent sends it ports and their listening
sockets over FD. It exits when the agent does, or after a period without clients."""

import asyncio
import errno
import json
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from pyswarm.host.limits import raise_file_limit
from pyswarm.plumbing.concurrency import Background, within

IDLE = 60.0
"""Seconds without a connection after which the helper process exits, and the agent accepts connections itself again."""
SERVING = b"serving"
"""The message that the process sends once it is ready."""
_RESOURCE_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_PAUSE = 1.0
"""Seconds before accepting again after running out of file descriptors."""
_ACCEPT_BATCH = 64
"""Connections accepted per wake-up, so that other work is not starved."""
_MESSAGE = 4096

Target = tuple[str, int]
"""Address and port."""
LocalPort = tuple[str, int]
"""The address and port of a listening socket."""


class TcpProxy:
    """Accepts connections on listening sockets, by port, and proxies them."""

    def __init__(self, on_accepted: Callable[[], None]) -> None:
        """Create the proxy. `on_accepted` is called for each accepted connection."""
        self._on_accepted = on_accepted
        self._listeners: dict[LocalPort, tuple[socket.socket, Target]] = {}
        self._paused = False
        self._connections = Background()
        self._loop = asyncio.get_running_loop()

    @property
    def busy(self) -> bool:
        return bool(self._connections)

    def add(self, port: LocalPort, listening: socket.socket, target: Target) -> None:
        """Start accepting connections on a listening socket and proxying them to `target`.

        The proxy takes ownership of the socket.
        """
        self.drop(port)
        self._listeners[port] = listening, target
        self._resume(port)

    def drop(self, port: LocalPort) -> None:
        """Stop accepting connections on a port. Existing connections stay open."""
        if (listener := self._listeners.pop(port, None)) is not None:
            self._loop.remove_reader(listener[0])
            listener[0].close()

    def pause(self, paused: bool) -> None:
        """Stop accepting connections so that another process can, or resume."""
        self._paused = paused
        for port, (listening, _) in self._listeners.items():
            self._loop.remove_reader(listening)
            self._resume(port)

    async def close(self) -> None:
        """Close all listeners and connections."""
        for port in list(self._listeners):
            self.drop(port)
        await self._connections.end()

    def _accept(self, port: LocalPort) -> None:
        listening, target = self._listeners[port]
        for _ in range(_ACCEPT_BATCH):
            try:
                client, _ = listening.accept()
            except OSError as error:  # usually no connection is pending, or another process accepted it first
                if error.errno in _RESOURCE_ERRORS:
                    self._loop.remove_reader(listening)
                    self._loop.call_later(_PAUSE, self._resume, port)
                return
            client.setblocking(False)
            _reset_on_close(client, True)
            self._connections.start(_proxy_connection(client, target), f"client of port {port[1]}")
            self._on_accepted()

    def _resume(self, port: LocalPort) -> None:
        if port in self._listeners and not self._paused:
            self._loop.add_reader(self._listeners[port][0], self._accept, port)


class _ConnectionState:
    """The state that both sides of a proxied connection share."""

    def __init__(self) -> None:
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.broken = False
        self._eof_seen = 0

    def note_eof(self) -> None:
        self._eof_seen += 1
        if self._eof_seen == 2:
            self._end()

    def lost(self, exc: Exception | None) -> None:
        self.broken |= exc is not None
        self._end()

    def _end(self) -> None:
        if not self.closed.done():
            self.closed.set_result(None)


class _Side(asyncio.Protocol):
    """One side of a proxied connection. It writes what it receives to the other side."""

    def __init__(self, state: _ConnectionState) -> None:
        self.transport: asyncio.Transport | None = None
        self._state = state
        self._other: asyncio.Transport | None = None
        self._early = bytearray()
        """Data received before the other side was connected."""
        self._eof_seen = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def join(self, other: asyncio.Transport) -> None:
        """Forward the buffered data, and all further data, to the other side."""
        self._other = other
        if self._early:
            other.write(bytes(self._early))
        if self._eof_seen:
            _forward_eof(other)

    def data_received(self, data: bytes) -> None:
        if self._other is None:
            self._early += data
        else:
            self._other.write(data)

    def eof_received(self) -> bool:
        """Forward the EOF, and keep the connection open for the response."""
        self._eof_seen = True
        if self._other is not None:
            _forward_eof(self._other)
        self._state.note_eof()
        return True

    def pause_writing(self) -> None:
        if self._other is not None:
            self._other.pause_reading()

    def resume_writing(self) -> None:
        if self._other is not None:
            self._other.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._state.lost(exc)


def _forward_eof(transport: asyncio.Transport) -> None:
    if not transport.get_write_buffer_size():  # the kernel has the whole stream, which a reset would discard
        _reset_on_close(transport.get_extra_info("socket"), False)
    with suppress(OSError):  # it has just disconnected
        transport.write_eof()


def _reset_on_close(connection: socket.socket, enabled: bool) -> None:
    """Choose whether closing the socket sends a reset. Without one, the peers of a proxy that stops or is killed would
    take a truncated stream for a complete one."""
    with suppress(OSError):  # it is already closed
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("@ii", enabled, 0))


async def _proxy_connection(client: socket.socket, target: Target) -> None:
    """Proxy one connection. If the target refuses it, the client gets a reset."""
    loop = asyncio.get_running_loop()
    server = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    _reset_on_close(server, True)
    try:
        await loop.sock_connect(server, target)
    except OSError, asyncio.CancelledError:
        server.close()
        client.close()
        return
    state = _ConnectionState()
    downstream, upstream = _Side(state), _Side(state)
    try:
        await loop.connect_accepted_socket(lambda: downstream, client)
        await loop.create_connection(lambda: upstream, sock=server)
        assert downstream.transport is not None and upstream.transport is not None, "both sides are connected"
        downstream.join(upstream.transport)
        upstream.join(downstream.transport)
        await state.closed
        if not state.broken:
            _reset_on_close(client, False)
            _reset_on_close(server, False)
    finally:
        for side in (downstream, upstream):
            if side.transport is not None:
                (side.transport.abort if state.broken else side.transport.close)()


# ------------------------------------------------------------------------------------ the process


def send_port(
    control: socket.socket, port: LocalPort, listening: socket.socket | None, target: Target = ("", 0)
) -> None:
    """Send the socket `listening` to the proxy's helper process, which then forwards the connections on `port` to
    `target`.

    If `listening` is None, the helper stops accepting connections on `port`.
    """
    message = json.dumps([port, target]).encode()
    socket.send_fds(control, [message], [listening.fileno()] if listening is not None else [])


async def _serve(control: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    ended, last = asyncio.Event(), loop.time()

    def on_accepted() -> None:
        nonlocal last
        last = loop.time()

    proxy = TcpProxy(on_accepted)

    def read_control() -> None:
        data, descriptors, _, _ = socket.recv_fds(control, _MESSAGE, 1)
        if not data:
            ended.set()  # the agent has exited
            return
        port, target = map(tuple, json.loads(data))
        if descriptors:
            proxy.add(port, socket.socket(fileno=descriptors[0]), target)
        else:
            proxy.drop(port)

    control.setblocking(False)
    loop.add_reader(control, read_control)
    control.send(SERVING)
    while not ended.is_set() and (proxy.busy or loop.time() - last < IDLE):
        await within(IDLE / 4, ended.wait())
    await proxy.close()


if __name__ == "__main__":
    raise_file_limit()
    asyncio.run(_serve(socket.socket(fileno=int(sys.argv[1]))))
