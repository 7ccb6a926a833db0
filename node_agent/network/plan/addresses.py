"""Derives network addresses and device names on each node, without coordination between nodes.

These are MAC addresses, bridge and veth names, and the addresses of the veth pair that connects the host to the overlay
namespace. That is the network namespace with the overlay networks' bridges.
"""

import hashlib
import ipaddress
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from functools import lru_cache

from pyswarm.errors import Unavailable
from pyswarm.objects import Member, Network

LOCAL_SUBNET = ipaddress.IPv4Network("172.31.240.0/20")
"""The subnet of the node-local bridge for tasks without networks, which provides only outbound access and
host-mode ports. It exists only in the overlay namespace, so it cannot conflict with outside subnets.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """This node's network addresses and MTU."""

    id: str
    addr: str
    """The node's key: its `node_addr` in the network tables, from which MAC addresses and marks are derived."""
    local_addr: str
    """The address on one of the machine's interfaces that plain VXLAN uses."""
    shared_mtu: int = 0
    """The MTU of the overlay networks on all nodes, if the cluster encrypts any path; otherwise 0."""
    underlay_mtu: int
    host_address: str
    """The host's address on the transit (its link to the overlay namespace), in a /24."""
    fabric_address: str
    ipv6_only: bool = False
    """Whether the host reaches the outside only over IPv6."""

    @property
    def host_address6(self) -> str:
        return transit6(self.host_address)

    @property
    def fabric_address6(self) -> str:
        return transit6(self.fabric_address)

    @property
    def proxy_address(self) -> str:
        """The IP address that this node's HTTP reverse proxy connects to in order to reach tasks.

        It is on the veth pair that connects the host to the overlay networks' namespace.
        """
        return f"{self.fabric_address.rpartition('.')[0]}.254"

    @property
    def proxy_source(self) -> str:
        """The source address (SNAT) for connections from this node's HTTP proxy to tasks on other nodes.

        Without SNAT, every node's proxy would have the same source address: that of the veth pair between the host and
        the overlay networks' namespace. Connections from two nodes to one task could then be mistaken for each other.
        So this address is derived from the node's key. The task's node
        recognizes it, and translates it into `PROXY_SUBNET`.
        """
        return str(ipaddress.IPv4Address(node_key(self.addr)))

    def bound_address(self, index: int) -> str:
        """Return the internal address that stands for the `index`-th host IP on which ports are published.

        A port can be published on one specific host IP, as in `127.0.0.1:8080:80`. Each such IP gets its own address on
        the veth pair between the host and the overlay networks' namespace. The host forwards (DNAT) that IP's published
        ports to this address.
        """
        return str(ipaddress.ip_address(self.fabric_address) + 1 + index)


@lru_cache(maxsize=4096)
def node_key(addr: str) -> int:
    """Return a 32-bit number that identifies a node: its IPv4 address, or a hash of its IPv6 address."""
    parsed = ipaddress.ip_address(addr)
    if isinstance(parsed, ipaddress.IPv4Address):
        return int(parsed)
    return 0x0A000000 | int.from_bytes(hashlib.sha256(parsed.packed).digest()[:3], "big")


@lru_cache(maxsize=4096)
def node_mac(addr: str) -> str:
    """Return the MAC address of a node's overlay bridges. It is computed from `addr`, the node's key,
    so other nodes can compute it too."""
    return (b"\x02\x43" + node_key(addr).to_bytes(4, "big")).hex(":")


@lru_cache(maxsize=16384)
def task_mac(address: str) -> str:
    """Derive an interface's MAC from its first address as Docker does: 02:42 followed by the IPv4 address."""
    parsed = ipaddress.ip_address(address.partition("/")[0])
    if isinstance(parsed, ipaddress.IPv4Address):
        return (b"\x02\x42" + parsed.packed).hex(":")
    return (b"\x02\x42" + hashlib.sha256(parsed.packed).digest()[:4]).hex(":")


def transit_addresses(prefix: str, taken: Collection[str] = ()) -> tuple[str, str]:
    """Choose the addresses of the veth pair that connects the host to the overlay networks' namespace.

    Returns (host end, namespace end). Both are link-local. They are derived from `prefix`, the agent's prefix for
    interface names, so that several agents on one machine get different addresses. The /24 of every address in `taken`
    is avoided, as are those of cloud services. Raises Unavailable if no subnet is free.
    """
    first = int.from_bytes(hashlib.sha256(prefix.encode()).digest()[:2], "big")
    used = {address.rpartition(".")[0] for address in taken} | _CLOUD_SUBNETS
    for step in range(_TRANSIT_SUBNETS):
        base = f"169.254.{1 + (first + step) % _TRANSIT_SUBNETS}"
        if base not in used:
            return f"{base}.1", f"{base}.2"
    raise Unavailable("no link-local subnet (169.254.1.0 to 169.254.160.0) is free for the overlay networks")


_TRANSIT_SUBNETS = 160
"""Leaves out 169.254.0.0/24, 169.254.169.0/24 and 169.254.170.0/24, where most clouds have their metadata services."""
_CLOUD_SUBNETS = frozenset(f"169.254.{number}" for number in (2, 4, 5, 10, 42))
"""Oracle Cloud's block storage (2, 4 and 5), and the metadata services of Tencent Cloud (10) and Scaleway (42)."""
_TRANSIT6 = ipaddress.IPv6Address("fd70:7973:7761:726d::")
TRANSIT6_PREFIX = 120


def transit6(address: str) -> str:
    """Return the IPv6 address for the veth end that has the IPv4 `address`.

    This is for the veth pair that connects the host to the overlay networks' namespace. The result is not link-local,
    because the kernel does not forward packets from link-local addresses.
    """
    return str(_TRANSIT6 + int(ipaddress.IPv4Address(address))) if address else ""


def bridge_name(network: Network) -> str:
    return f"br{network.vni}" if network.vni else f"br-{short_hash(network.id)}"


def short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]


@lru_cache(maxsize=16384)
def veth_name(task_id: str, position: int) -> str:
    """Return the name of a task's veth end in the overlay namespace."""
    return f"{veth_prefix(task_id)}{position}"


def veth_prefix(task_id: str) -> str:
    return f"t{hashlib.sha256(task_id.encode()).hexdigest()[:10]}."


def member_mac(member: Member) -> str:
    return member.mac_address or task_mac(member.address)


def is_v4(address: str) -> bool:
    return ":" not in address


def by_address(members: Iterable[Member]) -> list[Member]:
    """Return one entry per IP address of a network's tasks, sorted. A dual-stack task appears twice."""
    every = [*members]
    every += [replace(m, address=m.address6, mac_address=member_mac(m)) for m in every if m.address6]
    return sorted(every, key=lambda member: (member.address, member.task_id))


def v4_addresses(cidrs: Iterable[str]) -> list[str]:
    return [cidr.partition("/")[0] for cidr in cidrs if is_v4(cidr)]


def local_address(taken: Iterable[str]) -> str:
    """Return the lowest free address on the node-local bridge. Raises Unavailable if all are in use."""
    used = set(taken)
    for number in range(2, LOCAL_SUBNET.num_addresses - 1):
        candidate = str(LOCAL_SUBNET[number])
        if candidate not in used:
            return candidate
    raise Unavailable(f"all addresses of the node-local bridge ({LOCAL_SUBNET}) are in use by tasks")


_OUTBOUND6 = ipaddress.IPv6Network("64:ff9b:1:7073::/96")
"""Part of the prefix for local IPv4/IPv6 translation (RFC 8215). With a unique local address instead, programs would
try a server's IPv4 address first (RFC 6724)."""


def outbound6(address: str) -> str:
    """Return the node-local IPv6 counterpart of a task's or gateway's IPv4 address, with its prefix length if any."""
    ip, _, length = address.partition("/")
    mapped = _OUTBOUND6[int(ipaddress.IPv4Address(ip))]
    return f"{mapped}/{_OUTBOUND6.prefixlen + int(length)}" if length else str(mapped)
