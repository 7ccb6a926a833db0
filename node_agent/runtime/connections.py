"""Reads a container's open client connections and traffic counters from /proc/PID/net (proc(5)).

Functions that take a pid read files; the others are pure. The kernel's socket tables, such as
/proc/PID/net/tcp, give addresses as hexadecimal numbers in host byte order.
"""

import re
import struct
from collections.abc import Collection, Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from pathlib import Path
from typing import NamedTuple

_LISTEN, _UNIX_LISTEN = "0A", "00010000"
_FINISHED_STATES = ("05", "06", "07")
"""The TCP states FIN_WAIT2, TIME_WAIT and CLOSE, in which the peer has received everything that was sent to it."""
_TCP_COUNTERS = {"tcp": "sockstat", "tcp6": "sockstat6"}
"""For each table of TCP sockets, the file that counts them."""
_IN_USE = re.compile(r"TCP6?: inuse (\d+)")


class SocketAddress(NamedTuple):
    host: IPv4Address | IPv6Address
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}" if self.host.version == 4 else f"[{self.host}]:{self.port}"


def _parse(address: str) -> SocketAddress:
    digits, _, port = address.partition(":")
    words = [int(digits[start : start + 8], 16) for start in range(0, len(digits), 8)]
    host = ip_address(struct.pack(f"={len(words)}I", *words))
    mapped = host.ipv4_mapped if isinstance(host, IPv6Address) else None
    return SocketAddress(mapped or host, int(port, 16))


def count_sockets(pid: int) -> dict[str, int]:
    """Return the number of sockets in each TCP table of the network namespace of process `pid`."""
    return {table: sum(map(int, _IN_USE.findall(_text(pid, name)))) for table, name in _TCP_COUNTERS.items()}


def _tcp_rows(pid: int, minimum: int = 1) -> list[str]:
    """Return the rows of both TCP tables, or none if the namespace has fewer than `minimum` sockets.

    Reading a table takes milliseconds even if it is empty, because the kernel scans the whole machine's hash table."""
    counts = count_sockets(pid)
    if sum(counts.values()) < minimum:
        return []
    return [row for table, count in counts.items() if count for row in _rows(pid, table)]


def listeners_by_inode(pid: int) -> list[tuple[str, str | SocketAddress]]:
    """Return each listening socket's inode and address in the network namespace of process `pid`. Unix sockets come
    first, with their paths."""
    unix = (row for row in map(str.split, _rows(pid, "unix")) if row[3] == _UNIX_LISTEN and len(row) == 8)
    tcp = (row for row in map(str.split, _tcp_rows(pid)) if row[3] == _LISTEN)
    return [*((row[6], row[7]) for row in unix), *((row[9], _parse(row[1])) for row in tcp)]


def listeners(pid: int) -> set[SocketAddress]:
    """Return the addresses of the listening TCP sockets in the network namespace of process `pid`."""
    return {_parse(local) for _, local, _, state, *_ in map(str.split, _tcp_rows(pid)) if state == _LISTEN}


def count_unaccepted(pid: int, port: int) -> int:
    """Return how many connections to a TCP port its server has yet to accept, which is a listener's `rx_queue`."""
    return sum(
        int(queues.partition(":")[2], 16)
        for _, local, _, state, queues, *_ in map(str.split, _tcp_rows(pid))
        if state == _LISTEN and int(_port(local), 16) == port
    )


def has_outside_client(pid: int, ports: Collection[int], subnets: Iterable[str]) -> bool:
    """Return whether a client outside `subnets` is connected to one of `ports`, or to any server if none is given."""
    served = ports or {listener.port for listener in listeners(pid)}
    inside = [ip_network(subnet, strict=False) for subnet in subnets]
    peers = (
        _parse(remote).host
        for _, local, remote, state, *_ in map(str.split, _tcp_rows(pid))
        if state not in (_LISTEN, *_FINISHED_STATES) and int(_port(local), 16) in served
    )
    return any(all(peer not in network for network in inside) for peer in peers)


def clients(pid: int) -> bool:
    """Return whether any server in the network namespace of process `pid` may have a client that is waiting for a
    response."""
    tcp = _tcp_rows(pid, minimum=2)  # a listener and a connection
    return connected(tcp) or bound(row for table in ("udp", "udp6") for row in _rows(pid, table))


def _rows(pid: int, table: str) -> Sequence[str]:
    return _text(pid, table).splitlines()[1:]


def _text(pid: int, name: str) -> str:
    try:
        return Path(f"/proc/{pid}/net/{name}").read_text()
    except OSError:  # the process has just exited
        return ""


def connected(rows: Iterable[str]) -> bool:
    """Return whether these rows of /proc/PID/net/tcp show a client connection to a listening port that may still carry
    data."""
    sockets = [(local, state) for _, local, _, state, *_ in map(str.split, rows) if not _internal(local)]
    served = {_port(local) for local, state in sockets if state == _LISTEN}
    return any(
        _port(local) in served for local, state in sockets if state not in (_LISTEN, *_FINISHED_STATES)
    )


def bound(rows: Iterable[str]) -> bool:
    """Return whether these rows of /proc/PID/net/udp show a UDP server, that is, a bound socket without a peer.

    UDP has no connections, so there is no way to know whether a client is waiting for a response. Every UDP server is
    assumed to have such a client.
    """
    return any(
        not _internal(local) and not int(_port(other), 16) for _, local, other, *_ in map(str.split, rows)
    )


def _port(address: str) -> str:
    return address.rpartition(":")[2]


def _internal(address: str) -> bool:
    """Return whether the address is a loopback address, such as the resolver's 127.0.0.11."""
    return _parse(address).host.is_loopback


def traffic(pid: int) -> dict[str, int]:
    """Return counters such as `rx_bytes` and `tx_dropped`, summed over the interfaces of a process's network namespace
    except loopback. There are none for the host's namespace."""
    try:
        if Path(f"/proc/{pid}/ns/net").stat().st_ino == Path("/proc/self/ns/net").stat().st_ino:
            return {}
        lines = Path(f"/proc/{pid}/net/dev").read_text().splitlines()[2:]
    except OSError:
        return {}
    interfaces = (line.partition(":") for line in lines)
    rows = [numbers.split() for name, _, numbers in interfaces if name.strip() != "lo"]
    return {
        f"{direction}_{counter}": sum(int(row[column]) for row in rows)
        for direction, first in (("rx", 0), ("tx", 8))
        for column, counter in enumerate(("bytes", "packets", "errors", "dropped"), first)
    }
