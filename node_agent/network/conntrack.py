"""Reads and deletes connection tracking entries over ctnetlink.

Message layouts follow Linux's `include/uapi/linux/netfilter/nfnetlink_conntrack.h`. Calls block, so make them from
worker threads."""

import errno
import socket
import struct
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from node_agent.network.netlink import NETLINK_NETFILTER, Message, NetlinkError, Socket, attr, attrs

_GET = 1 << 8 | 1
_DELETE = 1 << 8 | 2
_ORIGINAL, _REPLY, _FILTER = 0x8001, 0x8002, 0x8019
_BY_SOURCE, _BY_PROTOCOL = 1 << 0, 1 << 3
_OPEN = range(2, 7)
"""The TCP states (nf_conntrack_tcp.h) from SYN_RECV to LAST_ACK, in which both sides have exchanged packets."""
_CLOSED_FIRST = 0x04


@dataclass(frozen=True, slots=True)
class Connection:
    """One tracked connection."""

    family: int
    protocol: int
    source: str
    source_port: int
    destination: str
    """The address that the client sent to: a VIP, a node address or a task's own."""
    destination_port: int
    answers_from: str
    """The address that actually responds: the source of the reply direction."""
    open: bool
    """True for a TCP connection that is established and that the server has not closed."""
    tuple_attr: bytes
    """The kernel's tuple for the original direction, which is needed to delete the entry."""


class Conntrack:
    """The connection tracking table of the namespace in which this object was created."""

    def __init__(self) -> None:
        self._socket = Socket(NETLINK_NETFILTER)

    def close(self) -> None:
        self._socket.close()

    def connections(
        self, protocols: Collection[int], family: int = socket.AF_INET, answers_from: str = ""
    ) -> list[Connection]:
        """Return the tracked connections of these protocols. With `answers_from`, return only those whose replies
        come from that IPv4 address.

        On Linux 5.8 and later, the kernel filters either by address or by protocol, and the rest is filtered here.
        The kernel's address filter is not used for IPv6, where it wrongly drops the matching entries.
        """
        head = struct.pack("=BBH", family, 0, 0)
        wanted = flags = b""
        if answers_from:
            wanted = attr(_REPLY, _addresses(family, source=answers_from))
            flags = attr(1, struct.pack("=I", 0)) + attr(2, struct.pack("=I", _BY_SOURCE))
        elif len(protocols) == 1:
            wanted = attr(_ORIGINAL, attr(0x8002, attr(1, bytes(protocols))))
            flags = attr(1, struct.pack("=I", _BY_PROTOCOL)) + attr(2, struct.pack("=I", 0))
        try:
            bodies = self._socket.dump(_GET, head + wanted + (attr(_FILTER, flags) if flags else b""))
        except NetlinkError:
            bodies = self._socket.dump(_GET, head)
        found = [_connection(body) for body in bodies]
        return [
            item
            for item in found
            if item is not None
            and item.protocol in protocols
            and (not answers_from or item.answers_from == answers_from)
        ]

    def behind(self, inner: Connection) -> Connection | None:
        """Look up a connection that this network namespace forwarded (DNAT) into another namespace.

        `inner` is the connection's conntrack entry in that other namespace. Returns its entry in this namespace, or
        None.
        """
        ports = attr(1, bytes([inner.protocol]))
        ports += attr(2, struct.pack("!H", inner.destination_port)) + attr(
            3, struct.pack("!H", inner.source_port)
        )
        addresses = _addresses(inner.family, source=inner.destination, destination=inner.source)
        body = struct.pack("=BBH", inner.family, 0, 0) + attr(_REPLY, addresses + attr(0x8002, ports))
        try:
            response = self._socket.ask(Message(_GET, 0, body, "look up tracked connection"))
        except NetlinkError as exc:
            if exc.code == errno.ENOENT:
                return None
            raise
        return _connection(response)

    def delete(self, connections: Sequence[Connection]) -> None:
        """Delete these entries, so that their next packet is treated as the start of a new connection."""
        self._socket.run(
            Message(
                _DELETE,
                0,
                struct.pack("=BBH", c.family, 0, 0) + c.tuple_attr,
                "delete tracked connection",
                (errno.ENOENT,),
            )
            for c in connections
        )


def _addresses(family: int, *, source: str, destination: str = "") -> bytes:
    """Encode the addresses of one direction of a connection."""
    first = 3 if family == socket.AF_INET6 else 1
    inner = attr(first, socket.inet_pton(family, source))
    if destination:
        inner += attr(first + 1, socket.inet_pton(family, destination))
    return attr(0x8001, inner)


def _connection(body: bytes) -> Connection | None:
    family = body[0]
    source, destination = (3, 4) if family == socket.AF_INET6 else (1, 2)
    parts = dict(attrs(body, 4))
    original, reply = dict(attrs(parts.get(1, b""))), dict(attrs(parts.get(2, b"")))
    address_of, reply_addresses = dict(attrs(original.get(1, b""))), dict(attrs(reply.get(1, b"")))
    ports = dict(attrs(original.get(2, b"")))
    if not {source, destination} <= address_of.keys() or source not in reply_addresses or 1 not in ports:
        return None
    return Connection(
        family=family,
        protocol=ports[1][0],
        source=socket.inet_ntop(family, address_of[source]),
        source_port=int.from_bytes(ports.get(2, b"\0\0"), "big"),
        destination=socket.inet_ntop(family, address_of[destination]),
        destination_port=int.from_bytes(ports.get(3, b"\0\0"), "big"),
        answers_from=socket.inet_ntop(family, reply_addresses[source]),
        open=_is_open(parts.get(4, b"")),
        tuple_attr=attr(_ORIGINAL, parts[1]),
    )


def _is_open(protocol_info: bytes) -> bool:
    tcp = dict(attrs(dict(attrs(protocol_info)).get(1, b"")))
    server_closed = tcp.get(5, b"\0")[0] & _CLOSED_FIRST
    return tcp.get(1, b"\0")[0] in _OPEN and not server_closed
