"""Service discovery: the embedded DNS server at 127.0.0.11 in each task. It resolves the names on the task's networks
from memory and forwards all other queries.

A service's name resolves to its VIP, or in the `dnsrr` endpoint mode (DNS round robin) to the addresses of its
healthy tasks. `plan.service_names` builds these records, and this module rotates the addresses from one answer to
the next.

The server's sockets are opened inside the task's network namespace and served by the agent's event loop. Queries to
the host's name servers are sent from the host's namespace, so a resolver on the host's loopback works too. Messages
follow RFC 1035, 2181, 6891 (EDNS) and 7766 (TCP). They are encoded without a library, so that a local answer takes
only tens of microseconds. `dns_handover` keeps the sockets served while there is no agent.
"""

import asyncio
import contextlib
import itertools
import logging
import secrets
import socket
import struct
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from operator import is_
from pathlib import Path
from typing import NamedTuple

from node_agent.network import namespaces
from node_agent.network.plan.resolv_conf import RESOLVER
from node_agent.network.plan.service_names import Zone, linked, lookup, reverse_lookup, seen_by
from pyswarm.host.addresses import family_of
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import Background, within
from pyswarm.plumbing.hostport import parse_ip

_log = logging.getLogger(__name__)

RESOLVER_PORT = 65053
TTL = 2
"""The TTL of DNS answers in seconds. It is short because a name's addresses change with every task (Swarm's
600 s is a common complaint).
"""
A, PTR, AAAA, OPT, ANY = 1, 12, 28, 41, 255
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = 0, 1, 2, 3, 4, 5
_PLAIN_UDP_LIMIT = 512
_UDP_LIMIT = 1232
"""The UDP payload size that is advertised and never exceeded, as recommended by DNS flag day 2020."""
_FORWARD_TIMEOUT = 5.0
"""Seconds until a forwarded query times out, as in common clients."""
_NEXT_SERVER = 1.0
"""Seconds without a response before the next server is queried too."""
_RETRY_CODES = (SERVFAIL, REFUSED)
"""Response codes after which another server is tried."""
_MAX_UPSTREAM = 512
"""The maximum number of queries that are forwarded to upstream servers at the same time. Further ones get
SERVFAIL, so that a flood stays cheap.
"""
_MAX_TCP = 64
"""The maximum number of concurrent DNS connections over TCP per task."""
_TCP_IDLE = 10.0
_CLOSE_TIMEOUT = 1.0
"""Seconds that a closing server waits for the answers to forwarded queries."""
_BURST = 32
"""Datagrams read per wake-up of one socket, so that one task cannot starve the others."""
_MAX_CACHED, _MAX_ROTATIONS = 256, 16
"""The maximum number of cached answers per task, and the maximum number of addresses in a cached answer."""
_HEADER = struct.Struct("!HHHHHH")

_SendQuery = Callable[[str], Awaitable[bytes]]
"""A function that sends one DNS query to a server and returns the response."""


@dataclass(frozen=True, slots=True)
class Query:
    """The parts of a query that an answer needs."""

    id: int
    flags: int
    name: str
    """The queried name in lower case, without the final dot."""
    type: int
    question: bytes
    """The question section as received, because the answer must preserve its letter case."""
    limit: int
    """The largest datagram that the client accepts."""
    edns: bool


class Malformed(ValueError):
    """The message is not a valid query. `reply` is the error response to send, or b"" for none."""

    def __init__(self, reply: bytes = b"") -> None:
        super().__init__("malformed DNS query")
        self.reply = reply


def parse(data: bytes) -> Query:
    """Read a query with one question. Raises Malformed."""
    if len(data) < 12:
        raise Malformed
    ident, flags, questions, _answers, _authority, additional = _HEADER.unpack_from(data)
    if flags & 0x8000:
        raise Malformed
    if flags & 0x7800:
        raise Malformed(_error(ident, flags, NOTIMP))
    try:
        if questions != 1:
            raise IndexError
        name, end = _read_name(data, 12)
        kind, _class = struct.unpack_from("!HH", data, end)
        edns, limit = _read_edns(data, end + 4, additional)
    except IndexError, struct.error:
        raise Malformed(_error(ident, flags, FORMERR)) from None
    return Query(ident, flags, name, kind, data[12 : end + 4], limit, edns)


def _read_name(data: bytes, offset: int) -> tuple[str, int]:
    labels: list[str] = []
    while size := data[offset]:
        if size > 63 or offset + 1 + size >= len(data) or len(labels) > 127:
            raise IndexError
        labels.append(data[offset + 1 : offset + 1 + size].decode("latin-1").lower())
        offset += size + 1
    return ".".join(labels), offset + 1


def _read_edns(data: bytes, offset: int, additional: int) -> tuple[bool, int]:
    """Return whether the query has an OPT record, and its UDP size limit. All known clients put OPT first among the
    additional records."""
    if additional and offset + 11 <= len(data) and data[offset] == 0:
        kind, size = struct.unpack_from("!HH", data, offset + 1)
        if kind == OPT:
            return True, max(_PLAIN_UDP_LIMIT, min(size, _UDP_LIMIT))
    return False, _PLAIN_UDP_LIMIT


def _error(ident: int, flags: int, code: int) -> bytes:
    return _HEADER.pack(ident, 0x8080 | (flags & 0x7900) | code, 0, 0, 0, 0)


def response(query: Query, code: int, records: Sequence[bytes] = (), *, limit: int = 65535) -> bytes:
    """Build a response. If the records exceed `limit`, include those that fit and set the truncation bit; resolvers
    without TCP support (musl before 1.2.4) use the partial answer."""
    flags = 0x8480 | (query.flags & 0x0100) | code
    opt = struct.pack("!BHHIH", 0, OPT, _UDP_LIMIT, 0, 0) if query.edns else b""
    ends = itertools.accumulate(map(len, records), initial=12 + len(query.question) + len(opt))
    count_that_fits = sum(end <= limit for end in ends) - 1
    if count_that_fits < len(records):
        records, flags = records[: max(count_that_fits, 0)], flags | 0x0200
    body = query.question + b"".join(records) + opt
    return _HEADER.pack(query.id, flags, 1, len(records), 0, int(query.edns)) + body


def address_record(address: str) -> bytes:
    """Build an A or AAAA record for the question's name."""
    if ":" in address:
        return struct.pack("!HHHIH", 0xC00C, AAAA, 1, TTL, 16) + socket.inet_pton(socket.AF_INET6, address)
    return struct.pack("!HHHIH", 0xC00C, A, 1, TTL, 4) + socket.inet_aton(address)


def pointer_record(name: str) -> bytes:
    target = encode_name(name)
    return struct.pack("!HHHIH", 0xC00C, PTR, 1, TTL, len(target)) + target


def encode_name(name: str) -> bytes:
    parts = [label.encode("latin-1", "replace")[:63] for label in name.split(".") if label]
    return b"".join(bytes([len(part)]) + part for part in parts) + b"\0"


def reverse_address(name: str) -> str | None:
    """Return the address that an in-addr.arpa or ip6.arpa name refers to, or None for other names."""
    if name.endswith(".in-addr.arpa"):
        parts = name[: -len(".in-addr.arpa")].split(".")
        text = ".".join(reversed(parts))
    elif name.endswith(".ip6.arpa"):
        nibbles = "".join(reversed(name[: -len(".ip6.arpa")].split(".")))
        text = ":".join(nibbles[start : start + 4] for start in range(0, len(nibbles), 4))
    else:
        return None
    address = parse_ip(text)
    return None if address is None else str(address)


def answer(
    query: Query,
    zones: Sequence[Zone],
    rotation: int,
    limit: int,
    stack: str = "",
    reserved: Collection[str] = (),
) -> bytes | None:
    """Answer a task's DNS query from `zones`, the DNS zones of the task's networks. Returns None if the name is in
    none of the zones, so that the query must be forwarded.

    `stack` and `reserved` are as in `lookup`. The addresses in the answer are rotated by `rotation` positions, to
    spread the load of clients that always use the first address; only a zone's `first` addresses stay in front. `limit`
    is the maximum size of the response.
    """
    addresses = lookup(zones, query.name, stack, reserved)
    if addresses is not None:
        wanted = [a for a in addresses if query.type in ((AAAA, ANY) if ":" in a else (A, ANY))]
        if len(wanted) > 1:
            start = rotation % len(wanted)
            first = {address for zone in zones for address in zone.first}
            wanted = sorted(wanted[start:] + wanted[:start], key=lambda address: address not in first)
        return response(query, NOERROR, [address_record(a) for a in wanted], limit=limit)
    if query.type in (PTR, ANY) and (address := reverse_address(query.name)):
        name = reverse_lookup(zones, address)
        if name is not None:
            return response(
                query, NOERROR if name else NXDOMAIN, [pointer_record(name)] if name else [], limit=limit
            )
    return None


class Sockets(NamedTuple):
    """A task's resolver sockets."""

    udp: socket.socket
    tcp: socket.socket

    def close(self) -> None:
        self.udp.close()
        self.tcp.close()


@dataclass(slots=True)
class Client:
    """One task's resolver state: the networks whose names it can resolve, and its upstream servers."""

    task_id: str
    networks: tuple[str, ...] = ()
    """The ids of the task's networks, in attachment order."""
    search: tuple[str, ...] = ()
    """The ids of the task's networks, in the order in which names are looked up."""
    links: Mapping[str, str] = field(default_factory=dict[str, str])
    """The task's `links`: maps each lower-case alias to the name that it stands for."""
    stack: str = ""
    reserved_names: tuple[str, ...] = ()
    """The names that resolve only within `stack`."""
    upstream: tuple[str, ...] = ()
    """The upstream servers for external names. If it is empty, queries for external names get SERVFAIL."""
    netns: Path | None = None
    """The task's network namespace, from which queries are forwarded to the custom DNS servers in the task's spec.
    This lets containers on the task's networks act as its DNS servers.

    Servers with a loopback address, and the host's own name servers, are queried from the host's namespace instead.
    """
    udp: socket.socket | None = None
    tcp: socket.socket | None = None
    connections: int = 0
    rotation: int = 0
    cache: dict[bytes, CachedAnswer] = field(default_factory=dict[bytes, "CachedAnswer"])
    """Cached answers, keyed by the query without its id."""

    def add_to_cache(self, question: bytes, known: CachedAnswer) -> None:
        if len(self.cache) >= _MAX_CACHED:
            self.cache.clear()
        self.cache[question] = known


class CachedAnswer(NamedTuple):
    """A cached answer."""

    zones: Sequence[Zone]
    """The DNS zones that the answer came from. The cached answer is invalid once they are replaced."""
    answers: Sequence[bytes]
    """The responses without their id, one for each rotation of the addresses."""


def open_sockets() -> Sockets:
    """Open the resolver's UDP and TCP sockets in the calling thread's network namespace.

    They are bound to RESOLVER_PORT, which leaves port 53 free for the task; `resolver_rules` redirects
    127.0.0.11:53 to them. The loopback interface must already be up. A UDP socket that was bound while it is down
    (with IP_FREEBIND) would reply from 127.0.0.1, and stub resolvers with a connected socket ignore such replies.
    """
    opened: list[socket.socket] = []
    try:
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            item = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
            opened.append(item)
            if kind == socket.SOCK_STREAM:
                item.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            item.bind((RESOLVER, RESOLVER_PORT))
        opened[1].listen(64)
    except BaseException:
        for item in opened:
            item.close()
        raise
    return Sockets(*opened)


class DnsServer:
    """Answers the DNS queries of all containers on this node."""

    def __init__(self, zones: Mapping[str, Zone], host_upstream: Callable[[], Sequence[str]]) -> None:
        """Create the DNS server. `zones` maps network ids to zones; it is read for each query, and its owner
        updates it in place. `host_upstream` returns the host's name servers, for tasks that specify none.
        """
        self._zones = zones
        self._host_upstream = host_upstream
        self._clients: dict[str, Client] = {}
        self._jobs = Background()
        self._forwarding = 0

    def serve(self, client: Client) -> None:
        """Start answering a task's DNS queries. The server takes ownership of the task's sockets."""
        self.drop(client.task_id)
        self._clients[client.task_id] = client
        loop = asyncio.get_running_loop()
        if client.udp is not None:
            loop.add_reader(client.udp.fileno(), self._on_udp, client)
        if client.tcp is not None:
            loop.add_reader(client.tcp.fileno(), self._on_tcp, client)

    def clients(self) -> Sequence[Client]:
        return list(self._clients.values())

    def client(self, task_id: str) -> Client | None:
        return self._clients.get(task_id)

    def reserve_names(self, tasks: Iterable[Task]) -> None:
        """Apply the tasks' current `reserved_names` to their resolvers."""
        for task in tasks:
            client = self._clients.get(task.id)
            if client is not None and client.reserved_names != task.reserved_names:
                client.reserved_names = task.reserved_names
                client.cache.clear()

    def drop(self, task_id: str) -> None:
        """Stop answering a task's DNS queries, and close its resolver sockets."""
        client = self._clients.pop(task_id, None)
        if client is None:
            return
        loop = asyncio.get_running_loop()
        for item in (client.udp, client.tcp):
            if item is not None:
                loop.remove_reader(item.fileno())
                item.close()
        client.udp = client.tcp = None

    async def close(self) -> None:
        """Finish the queries in progress, and leave new ones to another process that has the sockets."""
        for client in self._clients.values():
            for item in (client.udp, client.tcp):
                if item is not None:
                    asyncio.get_running_loop().remove_reader(item.fileno())
        await within(_CLOSE_TIMEOUT, self._jobs.wait())
        for task_id in sorted(self._clients):
            self.drop(task_id)
        await self._jobs.end()

    def _on_udp(self, client: Client) -> None:
        for _ in range(_BURST):
            if client.udp is None:
                return
            try:
                data, sender = client.udp.recvfrom(4096)
            except BlockingIOError, InterruptedError:
                return
            except OSError as exc:
                _log.debug("task %s: cannot read a DNS query: %s", client.task_id, exc)
                return
            reply = self._answer(client, data, tcp=False)
            if reply is None:
                self._jobs.start(self._forward_udp(client, data, sender))
            elif reply:
                _send(client, reply, sender)

    def _answer(self, client: Client, data: bytes, *, tcp: bool) -> bytes | None:
        """Answer a DNS query without asking an upstream server.

        Returns the response, b"" if no response should be sent, or None if the query must be forwarded upstream.
        """
        client.rotation += 1
        zones = [self._zones[network] for network in client.search if network in self._zones]
        known = client.cache.get(data[2:])
        if (
            known is not None
            and len(known.zones) == len(zones)
            and all(map(is_, known.zones, zones, strict=True))
        ):
            return data[:2] + known.answers[client.rotation % len(known.answers)]
        try:
            query = parse(data)
        except Malformed as exc:
            return exc.reply
        stack, reserved = client.stack, client.reserved_names
        searched = [seen_by(zone, client.task_id, stack) for zone in zones]
        if client.links:
            searched.insert(0, linked(searched, client.links, stack, reserved))
        reply = answer(query, searched, client.rotation, 65535 if tcp else query.limit, stack, reserved)
        if reply is not None and not tcp and _is_usable_answer(reply):
            count = max(1, _records(reply))
            rotations = (
                answer(query, searched, rotation, 65535, stack, reserved) or reply
                for rotation in range(count)
            )
            client.add_to_cache(data[2:], CachedAnswer(zones, tuple(rotated[2:] for rotated in rotations)))
        # The name may be in a missing zone, and an upstream server would deny that it exists.
        lacks_zone = len(zones) < len(client.search)
        if reply is None and (lacks_zone or not client.upstream):
            return response(query, SERVFAIL)
        return reply

    async def _forward_udp(self, client: Client, data: bytes, sender: tuple[str, int]) -> None:
        _send(client, await self._forward(client, data, tcp=False), sender)

    async def _forward(self, client: Client, data: bytes, *, tcp: bool) -> bytes:
        """Return the upstream servers' answer, or SERVFAIL if none responds in time."""
        if self._forwarding >= _MAX_UPSTREAM:
            return response(parse(data), SERVFAIL)
        has_custom_dns = client.upstream != (HOST,)
        servers = client.upstream if has_custom_dns else self._host_upstream()
        send_query = _query_tcp if tcp else _query_udp
        netns = client.netns if has_custom_dns else None
        self._forwarding += 1
        try:
            answer = await _first_answer(servers, lambda server: send_query(server, data, netns))
        finally:
            self._forwarding -= 1
        return answer or response(parse(data), SERVFAIL)

    def _on_tcp(self, client: Client) -> None:
        if client.tcp is None:
            return
        try:
            connection, _ = client.tcp.accept()
        except OSError:
            return
        if client.connections >= _MAX_TCP:
            connection.close()
            return
        connection.setblocking(False)
        client.connections += 1
        self._jobs.start(self._serve_tcp(client, connection))

    async def _serve_tcp(self, client: Client, connection: socket.socket) -> None:
        writer: asyncio.StreamWriter | None = None
        try:
            reader, writer = await asyncio.open_connection(sock=connection)
            while True:
                async with asyncio.timeout(_TCP_IDLE):
                    size = int.from_bytes(await reader.readexactly(2), "big")
                    data = await reader.readexactly(size)
                reply = self._answer(client, data, tcp=True)
                if reply is None:
                    reply = await self._forward(client, data, tcp=True)
                if not reply:
                    return
                writer.write(len(reply).to_bytes(2, "big") + reply)
                async with asyncio.timeout(_TCP_IDLE):
                    await writer.drain()
        except OSError, EOFError, TimeoutError:
            return
        finally:
            client.connections -= 1
            if writer is not None:
                writer.close()
            else:
                connection.close()


async def _first_answer(servers: Iterable[str], send_query: _SendQuery) -> bytes:
    """Return the first usable answer, or b"" if no server responds. The next server is queried when the previous ones
    have failed or are slow, and late answers are still accepted."""
    waiting, questions = list(servers), Background()
    pending: set[asyncio.Task[bytes]] = set()
    failure = b""
    try:
        async with asyncio.timeout(_FORWARD_TIMEOUT):
            while waiting or pending:
                if waiting:
                    pending.add(questions.start(_try_server(waiting.pop(0), send_query)))
                done, pending = await asyncio.wait(
                    pending, timeout=_NEXT_SERVER if waiting else None, return_when=asyncio.FIRST_COMPLETED
                )
                answers = [answer for question in done if (answer := question.result())]
                usable = [answer for answer in answers if answer[3] & 0x0F not in _RETRY_CODES]
                if usable:
                    return usable[0]
                failure = next(iter(answers), failure)
    except TimeoutError:
        pass
    finally:
        await questions.end()
    return failure


async def _try_server(server: str, send_query: _SendQuery) -> bytes:
    """Query a server, and return b"" if that fails."""
    try:
        answer = await send_query(server)
    except OSError, EOFError, ValueError:
        return b""
    return answer if len(answer) >= _HEADER.size else b""


def _records(reply: bytes) -> int:
    return int.from_bytes(reply[6:8], "big")


def _is_usable_answer(reply: bytes) -> bool:
    """Return whether to cache the reply: not if it is truncated or has very many addresses."""
    return _records(reply) <= _MAX_ROTATIONS and not reply[2] & 0x02


HOST = "host"
"""A placeholder in `Client.upstream` that stands for the host's current name servers."""


def upstream(configured: Sequence[str], *, forwards: bool) -> tuple[str, ...]:
    """Return the upstream DNS servers for a task. `configured` are the DNS servers in the task's spec.

    `forwards` is false for a task that has only internal networks. Such a task gets neither the host's servers nor
    loopback servers. It keeps its other `configured` servers, because they are queried from the task's namespace and
    may be on its internal networks.
    """
    if forwards:
        return tuple(configured) or (HOST,)
    return tuple(server for server in configured if not _on_loopback(_endpoint(server)[0]))


def _on_loopback(address: str) -> bool:
    return address.startswith("127.") or address == "::1"


def _send(client: Client, reply: bytes, sender: tuple[str, int]) -> None:
    if client.udp is not None:
        with contextlib.suppress(OSError):
            client.udp.sendto(reply, sender)


def _endpoint(server: str) -> tuple[str, int, int]:
    """Parse `1.1.1.1`, `2606::1`, `fe80::1%eth0`, `1.1.1.1:5353` or `[2606::1]:5353` into (address, port, family)."""
    if server.startswith("["):
        host, _, port = server[1:].partition("]")
        return host, int(port.removeprefix(":") or 53), socket.AF_INET6
    if server.count(":") == 1:
        host, _, port = server.partition(":")
        return host, int(port), socket.AF_INET
    return server, 53, family_of(server)


async def _connect(server: str, kind: int, netns: Path | None) -> socket.socket:
    """Return a socket connected to the server from `netns`, or from the host's namespace if that is None or the server
    is on loopback."""
    host, port, family = _endpoint(server)

    def make() -> socket.socket:
        return socket.socket(family, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)

    if netns is None or _on_loopback(host):
        item = make()
    else:
        item = await asyncio.to_thread(namespaces.run_in, netns, make)
    try:
        await asyncio.get_running_loop().sock_connect(item, (host, port))
    except BaseException:
        item.close()
        raise
    return item


async def _query_udp(server: str, data: bytes, netns: Path | None) -> bytes:
    """Send one query with a new source port and a random id, to protect against forged answers."""
    loop = asyncio.get_running_loop()
    ident = secrets.token_bytes(2)
    with await _connect(server, socket.SOCK_DGRAM, netns) as item:
        await loop.sock_sendall(item, ident + data[2:])
        while True:
            reply = await loop.sock_recv(item, 65535)
            if len(reply) >= 12 and reply[:2] == ident and reply[2] & 0x80:
                return data[:2] + reply[2:]


async def _query_tcp(server: str, data: bytes, netns: Path | None) -> bytes:
    item = await _connect(server, socket.SOCK_STREAM, netns)
    reader, writer = await asyncio.open_connection(sock=item)
    try:
        writer.write(len(data).to_bytes(2, "big") + data)
        await writer.drain()
        size = int.from_bytes(await reader.readexactly(2), "big")
        return await reader.readexactly(size)
    finally:
        writer.close()
