"""Asks for BBR, which keeps its rate when packets are lost. At 150 ms and 1% loss, cubic carries under 1 Mbit/s."""

from __future__ import annotations

import fcntl
import os
import socket
import sys
import termios
import time
from contextlib import suppress

_BULK = 32 * 1024
"""The size of a message, and of a socket's backlog, that indicates bulk data."""


def request_bbr(connection: socket.socket) -> None:
    with suppress(OSError):  # the kernel may lack it, or allow it only to root
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"bbr")


class BulkSockets:
    """gRPC has no option for congestion control and hides its sockets, so this finds those that have a backlog."""

    _next_search = 0.0

    def note_message(self, size: int) -> None:
        if size < _BULK or sys.platform != "linux" or time.monotonic() < self._next_search:
            return
        self._next_search = time.monotonic() + 0.5
        for descriptor in map(int, os.listdir("/proc/self/fd")):  # noqa: PTH208 (only the names)
            with suppress(OSError):  # it is no socket, or has been closed
                backlog = int.from_bytes(fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
                if backlog >= _BULK:
                    with socket.socket(fileno=os.dup(descriptor)) as connection:
                        request_bbr(connection)
