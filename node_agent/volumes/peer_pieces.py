"""Sends and receives the named pieces of a volume or an image on a direct connection. All of it blocks."""

import socket
import ssl
import struct

from pyswarm.transport.compression import MAX_PIECE, Compressor, Piece, unpack

_TLS_RECORD = 16 * 1024
_HEADER = struct.Struct("!BI")
"""The lengths of a piece's name and data. An empty name ends the transfer, and the receiver acknowledges it."""
_MIN_RTT = struct.Struct("148xI")
"""`tcpi_min_rtt` in Linux's `struct tcp_info`."""
_NEARBY_MICROSECONDS = 2_000


def compressor_for(connection: ssl.SSLSocket) -> Compressor:
    (round_trip,) = _MIN_RTT.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _MIN_RTT.size))
    return Compressor(nearby=round_trip < _NEARBY_MICROSECONDS)


def send(compressor: Compressor, piece: Piece, connection: ssl.SSLSocket) -> None:
    name, data = compressor.pack(*piece)
    with compressor.sending(len(data)):
        connection.sendall(_HEADER.pack(len(name), len(data)) + name.encode())
        connection.sendall(data)


def finish(connection: ssl.SSLSocket) -> None:
    connection.sendall(_HEADER.pack(0, 0))
    _read_exactly(connection, 1)


def receive(connection: ssl.SSLSocket) -> Piece | None:
    name, size = _HEADER.unpack(_read_exactly(connection, _HEADER.size))
    if not name:
        connection.sendall(b"\n")
        return None
    if size > MAX_PIECE:
        raise ValueError(f"the sender announced a message of {size} bytes, which is over the limit")
    return unpack(_read_exactly(connection, name).decode(), _read_exactly(connection, size))


def _read_exactly(connection: ssl.SSLSocket, size: int) -> bytes:
    parts: list[bytes] = []
    while size:
        parts.append(connection.recv(min(size, _TLS_RECORD)))
        if not parts[-1]:
            raise ConnectionError("it was closed before the transfer was complete")
        size -= len(parts[-1])
    return b"".join(parts)
