"""Connects a client to the streams of a container's main process, through conmon's attach socket.

The socket preserves packet boundaries. Each incoming packet has one byte that identifies the stream and up to 8 KiB of
data; outgoing packets are the process's input. Shutting down our writing side closes that input, unless conmon was told
to leave it open or the container has a terminal. See conmon(8), and `conn_sock.c` in its source."""

import asyncio
import os
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Literal

from node_agent.interfaces import ExecEvent, ExecInput
from node_agent.socket_paths import short_address
from pyswarm.host.descriptors import closing_fd
from pyswarm.plumbing.concurrency import run_concurrently, until_first

_PACKET = 1 << 16
"""Receive buffer size in bytes, larger than any packet from conmon."""
_INPUT_CHUNK = 8192
"""Bytes of input per packet. conmon's buffer is larger."""
_STDERR = 3
"""conmon's first byte for the standard error stream; 2 is standard output."""
_RESIZE = 1
"""The control FIFO's message type for resizing the terminal."""


def connect(directory: Path) -> socket.socket:
    """Connect to a container's attach socket. Raises OSError if it does not exist (yet)."""
    stream = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        with short_address(directory / "attach") as address:
            stream.connect(address)
    except BaseException:
        stream.close()
        raise
    return stream


def resize(bundle: Path, rows: int, cols: int) -> None:
    """Set the size of the container's terminal."""
    with suppress(OSError):
        control = os.open(bundle / "ctl", os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        with closing_fd(control):
            os.write(control, f"{_RESIZE} {rows} {cols}\n".encode())


class Attachment:
    """One client attached to a container's streams. Owns the socket."""

    def __init__(
        self,
        stream: socket.socket,
        bundle: Path,
        code: Callable[[], Awaitable[int]],
        *,
        terminal: bool,
        holds_input: bool = False,
    ) -> None:
        """Create the attachment. `code` waits for the container to exit and returns its exit code.

        `holds_input` is set for a client that only reads output, and whose disconnect must not close the process's
        standard input.
        """
        self._stream = stream
        self._bundle = bundle
        self._code = code
        self._terminal = terminal
        self._holds_input = holds_input
        self._detached = asyncio.Event()

    async def events(self, source: AsyncIterator[ExecInput]) -> AsyncGenerator[ExecEvent]:
        """Yield the container's output as it arrives, then its exit code. If the client detaches, exit code 0 is
        yielded immediately.

        Closing the generator leaves the container's process running. It also closes the attach socket, unless the
        property `stays_open` is true. In that case the caller must call the method `idle`, which closes the socket once
        the process exits.
        """
        try:
            async with run_concurrently(self._feed(source), self._detached.wait()) as (_, detaching):
                while (data := await self._next(detaching)) is not None:
                    yield ("stderr", data[1:]) if data[0] == _STDERR else ("stdout", data[1:])
                code = 0 if self._detached.is_set() else await self._code()
                yield "exit", str(code).encode()
        finally:
            if not self.stays_open:
                self._stream.close()

    @property
    def stays_open(self) -> bool:
        """Whether the attach socket must stay open after the client has disconnected, so that the container's standard
        input is not closed."""
        return self._detached.is_set() or self._holds_input

    async def idle(self) -> None:
        """After the client has disconnected, keep the attach socket open until the container's process exits. If the
        socket were closed earlier, conmon could take that as end of input and close the process's standard input.
        """
        loop = asyncio.get_running_loop()
        try:
            while await loop.sock_recv(self._stream, _PACKET):
                pass
        except ConnectionError:
            pass
        finally:
            self._stream.close()

    async def _next(self, detaching: asyncio.Future[Literal[True]]) -> bytes | None:
        """Return the next packet, or None at the end of the stream or when the client detaches."""
        async with run_concurrently(self._receive()) as (reading,):
            await until_first(reading, detaching)
            return (reading.result() or None) if reading.done() else None

    async def _receive(self) -> bytes:
        while True:
            # If conmon exits with unread input, the kernel reports one reset before the output that is still queued.
            with suppress(ConnectionResetError):
                return await asyncio.get_running_loop().sock_recv(self._stream, _PACKET)

    async def _feed(self, source: AsyncIterator[ExecInput]) -> None:
        loop = asyncio.get_running_loop()
        async for kind, data in source:
            if kind == "detach":
                self._detached.set()
                return
            # The reader is gone: the remaining input is dropped, as with any pipe
            with suppress(ConnectionError):
                if kind == "resize":
                    self._on_resize(data)
                elif kind == "eof":
                    self._end_of_input()
                else:
                    for start in range(0, len(data), _INPUT_CHUNK):
                        await loop.sock_sendall(self._stream, data[start : start + _INPUT_CHUNK])

    def _end_of_input(self) -> None:
        if not self._terminal and not self._holds_input:
            with suppress(OSError):
                self._stream.shutdown(socket.SHUT_WR)

    def _on_resize(self, data: bytes) -> None:
        rows, _, cols = data.decode(errors="replace").partition("x")
        if self._terminal and rows.isdecimal() and cols.isdecimal():
            resize(self._bundle, int(rows), int(cols))
