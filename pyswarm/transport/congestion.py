"""Asks for BBR, which keeps its rate when packets are lost. At 150 ms and 1% loss, cubic carries under 1 Mbit/s.

gRPC has no option for congestion control and hides its sockets. The workaround is to search the process's descriptors,
where nothing tells gRPC's sockets from others. So only pyswarm's own programs enable the search: a program that imports
the library keeps its sockets as they are, and gets the system's default."""

import os
import stat
import sys
import time
from contextlib import suppress
lazy import fcntl
lazy import socket
lazy import termios

_BULK = 32 * 1024
"""The size of a message, and of a socket's backlog, that indicates bulk data."""
_SEARCH_INTERVAL = 0.5
"""The fewest seconds between two searches."""


def request_bbr(connection: socket.socket) -> None:
    with suppress(OSError):  # the kernel may lack it, or allow it only to root
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"bbr")


class BulkSockets:
    """Once enabled, switches the sockets that have a backlog to BBR while gRPC sends large messages."""

    def __init__(self) -> None:
        self._is_enabled = False
        self._next_search = 0.0

    def enable(self) -> None:
        """Allow changes to any socket that this process opens. Only a program's entry point may call this."""
        self._is_enabled = sys.platform == "linux"

    def note_message(self, size: int) -> None:
        if not self._is_enabled or size < _BULK or time.monotonic() < self._next_search:
            return
        self._next_search = time.monotonic() + _SEARCH_INTERVAL
        for descriptor in map(int, os.listdir("/proc/self/fd")):  # noqa: PTH208 (only the names)
            with suppress(OSError):  # it has been closed, or is a listener
                if _is_own_socket(descriptor) and _backlog(descriptor) >= _BULK:
                    with socket.socket(fileno=os.dup(descriptor)) as connection:
                        request_bbr(connection)


BULK_SOCKETS = BulkSockets()


def _is_own_socket(descriptor: int) -> bool:
    # Python and gRPC open nothing inheritable, so such a socket, like standard output, belongs to the parent process.
    return stat.S_ISSOCK(os.fstat(descriptor).st_mode) and not os.get_inheritable(descriptor)


def _backlog(descriptor: int) -> int:
    """Return the number of bytes in a socket's send queue."""
    return int.from_bytes(fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
