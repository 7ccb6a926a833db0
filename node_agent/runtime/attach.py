"""A client's streams joined to those of a container's own process, over conmon's attach socket.

The socket keeps packets apart: what comes is one byte for the stream and up to 8 KiB of data, what goes is read by
the process. Closing our writing side ends the process's input, unless conmon is to leave that open; a terminal's has no
end. See conmon(8), and `conn_sock.c` of its source.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Literal

from node_agent.interfaces import ExecEvent, ExecInput
from pyswarm.concurrency import run_concurrently, until_first

_PACKET = 1 << 16
"""Bytes that one packet from conmon holds at most, and more."""
_PIECE = 8192
"""Bytes of input in one packet: conmon's buffer is larger."""
_STDERR = 3
"""conmon's first byte for the standard error stream; 2 is standard output."""
_RESIZE = 1
"""The control FIFO's word for a new size of the terminal."""


def connect(directory: Path) -> socket.socket:
    """conmon's socket of a container. Raises OSError when there is none (yet). The directory's name may be longer
    than a socket's name can be, so it is reached by descriptor."""
    stream = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        place = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            stream.connect(f"/proc/self/fd/{place}/attach")
        finally:
            os.close(place)
    except BaseException:
        stream.close()
        raise
    return stream


def resize(bundle: Path, rows: int, cols: int) -> None:
    """Tell the container's terminal its size."""
    with suppress(OSError):
        control = os.open(bundle / "ctl", os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        try:
            os.write(control, f"{_RESIZE} {rows} {cols}\n".encode())
        finally:
            os.close(control)


class Attachment:
    """One client at a container's streams. Owns the socket."""

    def __init__(
        self,
        stream: socket.socket,
        bundle: Path,
        code: Callable[[], Awaitable[int]],
        *,
        terminal: bool,
        holds_input: bool = False,
    ) -> None:
        """`code` waits for the container's end and gives its exit code. `holds_input`: the client only watches, and
        must not end the process's input when it leaves."""
        self._stream = stream
        self._bundle = bundle
        self._code = code
        self._terminal = terminal
        self._holds_input = holds_input
        self._detached = asyncio.Event()

    async def events(self, source: AsyncIterator[ExecInput]) -> AsyncGenerator[ExecEvent, None]:
        """Output as it comes, then the exit code; 0 at once when the client detaches. Closing it leaves the process to
        itself; where it `stays`, the caller lets it `idle` then."""
        try:
            async with run_concurrently(self._feed(source), self._detached.wait()) as (_, detaching):
                while (data := await self._next(detaching)) is not None:
                    yield ("stderr", data[1:]) if data[0] == _STDERR else ("stdout", data[1:])
                code = 0 if self._detached.is_set() else await self._code()
                yield "exit", str(code).encode()
        finally:
            if not self.stays:
                self._stream.close()

    @property
    def stays(self) -> bool:
        """Whether the socket is still needed when the client has gone."""
        return self._detached.is_set() or self._holds_input

    async def idle(self) -> None:
        """Keep the process's input open for a client that has gone, until the process ends: conmon may take its end
        for that of the input."""
        loop = asyncio.get_running_loop()
        try:
            while await loop.sock_recv(self._stream, _PACKET):
                pass
        except ConnectionError:
            pass
        finally:
            self._stream.close()

    async def _next(self, detaching: asyncio.Future[Literal[True]]) -> bytes | None:
        """The next packet; None at the end, or when the client detached."""
        async with run_concurrently(asyncio.get_running_loop().sock_recv(self._stream, _PACKET)) as (
            reading,
        ):
            await until_first(reading, detaching)
            try:
                return (reading.result() or None) if reading.done() else None
            except ConnectionError:
                return None

    async def _feed(self, source: AsyncIterator[ExecInput]) -> None:
        loop = asyncio.get_running_loop()
        async for kind, data in source:
            if kind == "detach":
                self._detached.set()
                return
            with suppress(ConnectionError):  # nobody reads it any more: the rest is lost, as in any pipe
                if kind == "resize":
                    self._on_resize(data)
                elif kind == "eof":
                    self._end_of_input()
                else:
                    for start in range(0, len(data), _PIECE):
                        await loop.sock_sendall(self._stream, data[start : start + _PIECE])

    def _end_of_input(self) -> None:
        if not self._terminal and not self._holds_input:
            with suppress(OSError):
                self._stream.shutdown(socket.SHUT_WR)

    def _on_resize(self, data: bytes) -> None:
        rows, _, cols = data.decode(errors="replace").partition("x")
        if self._terminal and rows.isdecimal() and cols.isdecimal():
            resize(self._bundle, int(rows), int(cols))
