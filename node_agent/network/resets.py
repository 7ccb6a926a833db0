"""Ends connections whose server is gone: their clients would wait until they give up, some for ever.

Only who knows a connection's sequence numbers can reset it, and the kernel tells them to nobody. So the client is sent
a SYN in the server's name: it answers with an ACK of what it expects next (RFC 5961, 4.2), and whoever gets that and
knows of no connection resets it by the book. Blocks for the time of a system call.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
import struct

from node_agent.network.netlink import family_of

MARK = 0x707377
"""Firewall mark of these packets, which connection tracking is not to see: it would take them for a new connection
in the other direction. Read as an address it is in 0.0.0.0/8, so it stands for no node."""
_SO_MARK = 36
_SYN = 0x02
_TTL = 64


class Prompter:
    """Raw sockets of the namespace in which this was made."""

    def __init__(self) -> None:
        self._sockets: dict[int, socket.socket] = {}
        for family in (socket.AF_INET, socket.AF_INET6):
            with contextlib.suppress(OSError):  # a machine may have no IPv6
                item = socket.socket(family, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.IPPROTO_RAW)
                item.setsockopt(socket.SOL_SOCKET, _SO_MARK, MARK)
                self._sockets[family] = item

    def close(self) -> None:
        for item in self._sockets.values():
            item.close()

    def prompt(self, client: tuple[str, int], server: tuple[str, int]) -> None:
        """Have the client say what it expects of the server. Nothing happens where there is no way to it."""
        family = family_of(client[0])
        if item := self._sockets.get(family):
            with contextlib.suppress(OSError):
                item.sendto(syn(server, client), (client[0], 0))


def syn(source: tuple[str, int], destination: tuple[str, int]) -> bytes:
    """An IP packet with the first segment of a connection, its headers whole."""
    family = family_of(source[0])
    ends = socket.inet_pton(family, source[0]) + socket.inet_pton(family, destination[0])
    number = secrets.randbits(32)
    segment = struct.pack("!HHIIBBHHH", source[1], destination[1], number, 0, 5 << 4, _SYN, 1024, 0, 0)
    pseudo = ends + struct.pack("!II", len(segment), socket.IPPROTO_TCP)
    segment = segment[:16] + struct.pack("!H", _checksum(pseudo + segment)) + segment[18:]
    if family == socket.AF_INET6:
        return struct.pack("!IHBB", 6 << 28, len(segment), socket.IPPROTO_TCP, _TTL) + ends + segment
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(segment), 0, 0, _TTL, socket.IPPROTO_TCP, 0)
    return head + ends + segment  # raw(7): the kernel fills in the header's checksum


def _checksum(data: bytes) -> int:
    """RFC 1071, of an even number of bytes."""
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    total = (total >> 16) + (total & 0xFFFF)
    return ~(total + (total >> 16)) & 0xFFFF
