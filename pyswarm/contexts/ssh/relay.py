"""Runs on a server, and connects its standard input and output to a local socket: `relay.py SOCKET|PORT`.

The client sends this file at the start of each SSH session, so the server needs nothing but Python, and the relay works
even where sshd forbids forwarding. It imports only built-in modules, because its startup time adds to every command.
"""

import _socket
import _thread
import os
import sys

GREETING = b"\0pyswarm relay: "
"""Starts the line that reports the result of connecting. A login script may print other text before it."""
READY = b"ready "
"""Precedes the Unix socket's id, which changes whenever a manager starts, because it creates the socket again."""
_CHUNK = 256 * 1024


def connect(target: str) -> _socket.socket:
    """Connect to a Unix socket, or to a TCP port on loopback."""
    connection = _socket.socket(_socket.AF_INET if target.isdecimal() else _socket.AF_UNIX)
    connection.connect(("127.0.0.1", int(target)) if target.isdecimal() else target)
    if target.isdecimal():
        connection.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
    return connection


def relay(connection: _socket.socket) -> None:
    """Copy in both directions until the socket's other end closes it."""

    def send() -> None:
        _copy(0, connection.fileno())
        try:  # noqa: SIM105 - importing contextlib takes longer than the rest of the start
            connection.shutdown(_socket.SHUT_WR)
        except OSError:
            pass

    _thread.start_new_thread(send, ())
    _copy(connection.fileno(), 1)


def _copy(source: int, sink: int) -> None:
    try:
        while data := os.read(source, _CHUNK):
            while data:
                data = data[os.write(sink, data) :]
    except OSError:
        return  # one end has closed; the other one notices when this process exits


if __name__ == "__main__":
    try:
        opened = connect(sys.argv[1])
        file = None if sys.argv[1].isdecimal() else os.stat(sys.argv[1])  # noqa: PTH116 - pathlib loads slowly
    except OSError as error:
        os.write(1, GREETING + f"{sys.argv[1]}: {error.strerror or error}\n".encode())
    else:
        os.write(1, GREETING + READY + (b"%d:%d\n" % (file.st_ino, file.st_ctime_ns) if file else b"\n"))
        relay(opened)
