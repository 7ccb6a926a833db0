"""A minimal rtnetlink client for links, addresses, routes and neighbours, which batches many messages per system call.

Message layouts follow Linux's `rtnetlink(7)` and the headers if_link.h, rtnetlink.h, neighbour.h and fib_rules.h in
`include/uapi/linux`. They are encoded here because a general library takes longer to encode one task's messages than
the kernel takes to process them. The sockets block, so use them from worker threads."""

import ipaddress
import os
import socket
import struct
import threading
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pyswarm.errors import PyswarmError
from pyswarm.host.addresses import family_of

_NETLINK_ROUTE = 0
NETLINK_NETFILTER = 12
_SOL_NETLINK = 270
_NETLINK_CAP_ACK = 10
_NETLINK_EXT_ACK = 11

_NLM_F_REQUEST = 1
_NLM_F_ACK = 4
_NLM_F_DUMP = 0x300
_NLM_F_DUMP_INTR = 0x10
NLM_F_EXCL = 0x200
NLM_F_CREATE = 0x400
_NLMSG_ERROR = 2
_NLMSG_DONE = 3
_NLM_F_CAPPED = 0x100

RTM_NEWLINK, RTM_DELLINK, _RTM_GETLINK = 16, 17, 18
RTM_NEWADDR, RTM_DELADDR, _RTM_GETADDR = 20, 21, 22
RTM_NEWROUTE, RTM_DELROUTE, _RTM_GETROUTE = 24, 25, 26
RTM_NEWNEIGH, RTM_DELNEIGH, _RTM_GETNEIGH = 28, 29, 30
RTM_NEWRULE, RTM_DELRULE, _RTM_GETRULE = 32, 33, 34

_RTN_UNICAST = 1
_MAIN_TABLE = 254
IFF_UP = 1
NUD_PERMANENT = 0x80
AF_BRIDGE = 7

_BATCH = 64
"""Messages per send. Their acknowledgements must fit in the socket's receive buffer."""

_DUMP_TRIES = 10
_NFT_BEGIN, _NFT_END = 16, 17
_NFT_SUBSYSTEM = struct.pack("!BBH", socket.AF_UNSPEC, 0, 10)

_HEADER = struct.Struct("=IHHII")
LINK = struct.Struct("=BBHiII")
ADDR = struct.Struct("=BBBBI")
ROUTE = struct.Struct("=BBBBBBBBI")
NEIGH = struct.Struct("=BBHiHBB")
_ATTR = struct.Struct("=HH")


class NetlinkError(PyswarmError):
    """The kernel refused a message. `code` is the errno."""

    def __init__(self, code: int, text: str, what: str) -> None:
        self.code = code
        reason = f": {text}" if text else ""
        super().__init__(f"{what}: {os.strerror(code)}{reason}")


class Message(NamedTuple):
    """One request, complete except for its sequence number."""

    type: int
    flags: int
    body: bytes
    what: str = ""
    """Describes the request in error messages, such as `add veth`."""
    tolerate: tuple[int, ...] = ()
    """The errno values that are not treated as errors, because they mean that the desired state already exists."""


def attr(kind: int, payload: bytes) -> bytes:
    """Encode one attribute, padded to four bytes."""
    size = len(payload) + 4
    return _ATTR.pack(size, kind) + payload + b"\0" * (-size & 3)


def attrs(data: bytes, offset: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield (type without flags, payload) for each attribute of a message, starting at `offset`."""
    end = len(data)
    while offset + 4 <= end:
        size, kind = _ATTR.unpack_from(data, offset)
        if size < 4:
            return
        yield kind & 0x3FFF, data[offset + 4 : offset + size]
        offset += (size + 3) & ~3


def mac_bytes(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))


def packed_address(address: str) -> bytes:
    return socket.inet_pton(family_of(address), address)


def u32(value: int) -> bytes:
    return struct.pack("=I", value)


@dataclass(frozen=True, slots=True)
class Link:
    index: int
    name: str
    mtu: int
    mac: str
    up: bool
    master: int
    kind: str
    peer: int = 0
    """For a veth, the index of its other end in that end's namespace."""
    local: str = ""
    """For a VXLAN device, its source address if it has one."""
    isolated: bool = False
    """For a VXLAN device, whether it is an isolated port of a bridge."""


class Socket:
    """A netlink socket, bound to the namespace in which it was opened. Thread-safe; requests are serialized."""

    def __init__(self, protocol: int = _NETLINK_ROUTE) -> None:
        self._lock = threading.Lock()
        self._sequence = 0
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_EXT_ACK, 1)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("@ll", 20, 0))
        self._socket.bind((0, 0))

    def close(self) -> None:
        self._socket.close()

    def run(self, messages: Iterable[Message]) -> None:
        """Send the netlink messages in order.

        The kernel continues after an error; at the end, the first error that is not in its message's
        `tolerate` list is raised.
        """
        todo = list(messages)
        failure: NetlinkError | None = None
        with self._lock:
            for start in range(0, len(todo), _BATCH):
                refusal = self._run_batch(todo[start : start + _BATCH])
                failure = failure or refusal
        if failure is not None:
            raise failure

    def _request(self, kind: int, flags: int, body: bytes) -> bytes:
        """Encode a message with the next sequence number."""
        self._sequence += 1
        return _HEADER.pack(16 + len(body), kind, flags | _NLM_F_REQUEST, self._sequence, 0) + body

    def _run_batch(self, batch: Sequence[Message]) -> NetlinkError | None:
        first = self._sequence + 1
        self._socket.send(b"".join(self._request(m.type, m.flags | _NLM_F_ACK, m.body) for m in batch))
        failure: NetlinkError | None = None
        waiting = len(batch)
        while waiting:
            for kind, flags, sequence, body in messages_in(self._socket.recv(65536)):
                if kind != _NLMSG_ERROR or not first <= sequence < first + len(batch):
                    continue
                waiting -= 1
                code = _errno(body)
                message = batch[sequence - first]
                if code and code not in message.tolerate and failure is None:
                    failure = NetlinkError(code, _ext_ack(flags, body), message.what)
        return failure

    def transaction(self, messages: Sequence[Message]) -> None:
        """Apply nftables messages atomically. Requires a NETLINK_NETFILTER socket."""
        with self._lock:
            parts = [self._request(_NFT_BEGIN, 0, _NFT_SUBSYSTEM)]
            first = self._sequence + 1
            parts += [self._request(m.type, m.flags | _NLM_F_ACK, m.body) for m in messages]
            parts.append(self._request(_NFT_END, 0, _NFT_SUBSYSTEM))
            self._socket.send(b"".join(parts))
            waiting = len(messages)
            while waiting:
                for kind, _flags, sequence, body in messages_in(self._socket.recv(65536)):
                    if kind != _NLMSG_ERROR:
                        continue
                    waiting -= 1
                    if code := _errno(body):
                        raise NetlinkError(code, "", messages[max(sequence - first, 0)].what)

    def dump(self, kind: int, body: bytes) -> list[bytes]:
        """Dump all objects of one kind and return the response bodies. The dump is retried if the objects changed while
        it ran, because the kernel may then have skipped some."""
        with self._lock:
            replies, torn = self._dump_once(kind, body)
            for _ in range(_DUMP_TRIES):
                if not torn:
                    break
                replies, torn = self._dump_once(kind, body)
            return replies

    def _dump_once(self, kind: int, body: bytes) -> tuple[list[bytes], bool]:
        replies: list[bytes] = []
        torn = False
        self._socket.send(self._request(kind, _NLM_F_DUMP, body))
        while True:
            for reply_kind, flags, sequence, payload in messages_in(self._socket.recv(262144)):
                if sequence != self._sequence:
                    continue
                torn = torn or bool(flags & _NLM_F_DUMP_INTR)
                if reply_kind == _NLMSG_DONE:
                    return replies, torn
                if reply_kind == _NLMSG_ERROR:
                    raise NetlinkError(
                        _errno(payload),
                        _ext_ack(flags, payload),
                        f"cannot list the kernel's network objects (netlink message type {kind})",
                    )
                replies.append(payload)

    def ask(self, message: Message) -> bytes:
        """Send a message and return the body of its single response."""
        with self._lock:
            self._socket.send(self._request(message.type, 0, message.body))
            while True:
                for kind, flags, sequence, body in messages_in(self._socket.recv(65536)):
                    if sequence != self._sequence:
                        continue
                    if kind == _NLMSG_ERROR:
                        raise NetlinkError(_errno(body), _ext_ack(flags, body), message.what)
                    return body

    def links(self) -> list[Link]:
        """Return all links in the namespace."""
        return [_link(body) for body in self.dump(_RTM_GETLINK, LINK.pack(0, 0, 0, 0, 0, 0))]

    def addresses(self) -> list[tuple[int, str]]:
        """Return (link index, CIDR) for every address in the namespace."""
        found: list[tuple[int, str]] = []
        for body in self.dump(_RTM_GETADDR, ADDR.pack(0, 0, 0, 0, 0)):
            family, prefix, _flags, _scope, index = ADDR.unpack_from(body)
            parts = dict(attrs(body, ADDR.size))
            packed = parts.get(2) or parts.get(1, b"")
            if packed and family in (socket.AF_INET, socket.AF_INET6):
                found.append((index, f"{ipaddress.ip_address(packed)}/{prefix}"))
        return found

    def subnets(self) -> list[tuple[int, str]]:
        """Return (link index, CIDR) for the main table's routes, except default and host routes."""
        found: list[tuple[int, str]] = []
        for body in self.dump(_RTM_GETROUTE, ROUTE.pack(0, 0, 0, 0, 0, 0, 0, 0, 0)):
            _family, length, _, _, table, *_ = ROUTE.unpack_from(body)
            parts = dict(attrs(body, ROUTE.size))
            if table == _MAIN_TABLE and 0 < length < len(parts.get(1, b"")) * 8:
                index = struct.unpack("=I", parts[4])[0] if 4 in parts else 0
                found.append((index, f"{ipaddress.ip_address(parts[1])}/{length}"))
        return found

    def default_families(self) -> set[int]:
        """Return the address families that have a usable default route in any table."""
        routes = map(ROUTE.unpack_from, self.dump(_RTM_GETROUTE, ROUTE.pack(0, 0, 0, 0, 0, 0, 0, 0, 0)))
        return {family for family, length, *_, kind, _flags in routes if not length and kind == _RTN_UNICAST}

    def neighbours(self) -> list[tuple[int, str, str]]:
        """Return (link index, address, MAC) for the permanent ARP and NDP entries."""
        found: list[tuple[int, str, str]] = []
        for body in self.dump(_RTM_GETNEIGH, NEIGH.pack(0, 0, 0, 0, 0, 0, 0)):
            _family, _, _, index, state, _flags, _type = NEIGH.unpack_from(body)
            parts = dict(attrs(body, NEIGH.size))
            if state & NUD_PERMANENT and len(parts.get(2, b"")) == 6:
                found.append((index, str(ipaddress.ip_address(parts[1])), parts[2].hex(":")))
        return found

    def forwards(self) -> list[tuple[int, str, str]]:
        """Return (link index, MAC, VXLAN endpoint) for all forwarding entries. A bridge's have the endpoint ""."""
        found: list[tuple[int, str, str]] = []
        for body in self.dump(_RTM_GETNEIGH, LINK.pack(AF_BRIDGE, 0, 0, 0, 0, 0)):
            _family, _, _, index, _state, _flags, _type = NEIGH.unpack_from(body)
            parts = dict(attrs(body, NEIGH.size))
            if 2 in parts:
                found.append((index, parts[2].hex(":"), _address(parts.get(1))))
        return found

    def marks(self) -> list[tuple[int, int]]:
        """Return (mark, table) for the routing rules that match a firewall mark."""
        found: list[tuple[int, int]] = []
        for body in self.dump(_RTM_GETRULE, ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, 0, 0)):
            parts = dict(attrs(body, ROUTE.size))
            if 10 in parts and 15 in parts:
                found.append((struct.unpack("=I", parts[10])[0], struct.unpack("=I", parts[15])[0]))
        return found


def messages_in(data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    """Yield (type, flags, sequence, body) for each message in the received data."""
    offset = 0
    while offset + 16 <= len(data):
        size, kind, flags, sequence, _pid = _HEADER.unpack_from(data, offset)
        if size < 16:
            return
        yield kind, flags, sequence, data[offset + 16 : offset + size]
        offset += (size + 3) & ~3


def _errno(body: bytes) -> int:
    """Return an acknowledgement's errno, which is 0 on success."""
    return -int(struct.unpack_from("=i", body)[0])


def _ext_ack(flags: int, body: bytes) -> str:
    """Return the kernel's error message from an extended acknowledgement, if there is one."""
    if not flags & 0x200:
        return ""
    offset = 20
    if not flags & _NLM_F_CAPPED:
        offset = 4 + ((struct.unpack_from("=I", body, 4)[0] + 3) & ~3)
    for kind, payload in attrs(body, offset):
        if kind == 1:
            return payload.rstrip(b"\0").decode(errors="replace")
    return ""


def _address(packed: bytes | None) -> str:
    return str(ipaddress.ip_address(packed)) if packed else ""


def _link(body: bytes) -> Link:
    _family, _, _type, index, flags, _change = LINK.unpack_from(body)
    parts = dict(attrs(body, LINK.size))
    info = dict(attrs(parts.get(18, b"")))
    kind = info.get(1, b"").rstrip(b"\0").decode()
    vxlan, port = (dict(attrs(info.get(part, b"") if kind == "vxlan" else b"")) for part in (2, 5))
    return Link(
        index=index,
        name=parts.get(3, b"").rstrip(b"\0").decode(),
        mtu=struct.unpack("=I", parts[4])[0] if 4 in parts else 0,
        mac=parts.get(1, b"").hex(":"),
        up=bool(flags & IFF_UP),
        master=struct.unpack("=I", parts[10])[0] if 10 in parts else 0,
        kind=kind,
        local=_address(vxlan.get(4) or vxlan.get(17)),
        isolated=port.get(33) == b"\1",
        peer=struct.unpack("=I", parts[5])[0] if 5 in parts else 0,
    )
