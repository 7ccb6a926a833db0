"""Reads the kernel's measurements of open TCP connections (sock_diag(7)), which no busy process distorts."""

import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass

_NETLINK_SOCK_DIAG, _BY_FAMILY, _DUMP, _INFO, _ESTABLISHED = 4, 20, 0x301, 2, 1
_REQUEST = struct.Struct("=IHH8xBBBxI48x")  # nlmsghdr and inet_diag_req_v2
_REPLY = struct.Struct("=IH34x16s32x")  # nlmsghdr and inet_diag_msg: length, type, remote address
_TCP_INFO = struct.Struct(
    "=44xI4xII8xII"
)  # last_data_sent, last_data_recv, last_ack_recv (ms), rtt, rttvar (µs)


@dataclass(frozen=True, slots=True)
class Connection:
    """A connection of any process in this network namespace. Times are in seconds."""

    host: str
    since_sent: float
    since_received: float
    round_trip: float
    deviation: float


def list_connections(hosts: Collection[str]) -> list[Connection]:
    """Return the established connections with these IP addresses, or none if the kernel lacks sock_diag. Blocks."""
    with suppress(OSError):
        return [*_dump(socket.AF_INET, 4, hosts), *_dump(socket.AF_INET6, 16, hosts)]
    return []


def _dump(family: int, address_size: int, hosts: Collection[str]) -> Iterator[Connection]:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
        query = family, socket.IPPROTO_TCP, 1 << (_INFO - 1), 1 << _ESTABLISHED
        kernel.send(_REQUEST.pack(_REQUEST.size, _BY_FAMILY, _DUMP, *query))
        data = b""
        while len(data := data or kernel.recv(65536)) >= _REPLY.size:
            length, kind, address = _REPLY.unpack_from(data)
            if kind != _BY_FAMILY:
                return
            attributes, data = data[_REPLY.size : length], data[length:]
            host = socket.inet_ntop(family, address[:address_size]).removeprefix("::ffff:")
            while attributes and host in hosts:
                size, kind = struct.unpack_from("=HH", attributes)
                if kind == _INFO:
                    sent, received, acked, rtt, rttvar = _TCP_INFO.unpack_from(attributes, 4)
                    yield Connection(host, sent / 1e3, min(received, acked) / 1e3, rtt / 1e6, rttvar / 1e6)
                attributes = attributes[(size + 3) & ~3 :]
