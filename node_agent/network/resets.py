"""Resets TCP connections whose server is gone. Their clients would otherwise wait until they time out, or forever.

A reset needs the connection's sequence numbers, which the kernel does not expose. So this module sends the client a
SYN from the server's address. The client replies with an ACK that carries the next sequence number it expects (RFC
5961, 4.2). The network stack that receives this ACK has no such connection, and responds with a valid RST.

Each call blocks only for one system call.
"""

import contextlib
import secrets
import socket
import struct

from pyswarm.host.addresses import family_of

MARK = 0x707377
"""The firewall mark that exempts the SYN packets of this module from connection tracking, which would otherwise
record them as new connections in the opposite direction.

pyswarm also uses nodes' IPv4 addresses as marks. Read as an address, this mark lies in 0.0.0.0/8, so it cannot
collide with those.
"""
_SO_MARK = 36
_SYN = 0x02
_TTL = 64


class ResetSender:
    """Resets clients' TCP connections by sending each client a SYN from its server's address.

    It uses raw sockets in the network namespace in which this object was created.
    """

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

    def send(self, client: tuple[str, int], server: tuple[str, int]) -> None:
        """Send the client a SYN from the server's address, which causes their TCP connection to be reset. Does nothing
        if the client is unreachable."""
        family = family_of(client[0])
        if item := self._sockets.get(family):
            with contextlib.suppress(OSError):
                item.sendto(syn(server, client), (client[0], 0))


def syn(source: tuple[str, int], destination: tuple[str, int]) -> bytes:
    """Build a complete IP packet with a TCP SYN segment."""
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
    """Return the RFC 1071 checksum of an even number of bytes."""
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    total = (total >> 16) + (total & 0xFFFF)
    return ~(total + (total >> 16)) & 0xFFFF
