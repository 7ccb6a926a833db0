"""The addresses and device names that each node derives without coordination: MAC addresses, bridge and veth
names, and the addresses of the link between the host and the overlay namespace.
"""

from __future__ import annotations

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
    """The node's IP address for VXLAN traffic."""
    underlay_mtu: int
    host_address: str
    """The host's address on the transit (its link to the overlay namespace), in a /24."""
    fabric_address: str

    @property
    def host_address6(self) -> str:
        return transit6(self.host_address)

    @property
    def fabric_address6(self) -> str:
        return transit6(self.fabric_address)

    @property
    def proxy_address(self) -> str:
        """The address, on the link between the host and the overlay namespace, to which the HTTP proxy
        connects to reach tasks.
        """
        return f"{self.fabric_address.rpartition('.')[0]}.254"

    @property
    def proxy_source(self) -> str:
        """The source address (SNAT) of connections from this node's HTTP proxy to tasks on other nodes. It is derived
        from the node's IP address.

        The proxy's original source address, that of the veth pair between the host and the overlay namespace, is the
        same on every node. If it were kept, connections from two nodes' proxies to one task could be mistaken for
        each other.
        """
        return str(ipaddress.IPv4Address(node_key(self.addr)))

    def bound_address(self, index: int) -> str:
        """Return the `index`-th extra address on the veth pair between the host and the overlay namespace.

        A port can be published on one specific host IP, as in `127.0.0.1:8080:80`. Each such host IP is given its own
        extra address, and the host forwards (DNAT) the ports published on that IP to that address.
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
    """Return the MAC of the bridges on the node with this VXLAN endpoint. Every node can derive it."""
    return (b"\x02\x43" + node_key(addr).to_bytes(4, "big")).hex(":")


@lru_cache(maxsize=16384)
def task_mac(address: str) -> str:
    """Derive an interface's MAC from its first address as Docker does: 02:42 followed by the IPv4 address."""
    parsed = ipaddress.ip_address(address.partition("/")[0])
    if isinstance(parsed, ipaddress.IPv4Address):
        return (b"\x02\x42" + parsed.packed).hex(":")
    return (b"\x02\x42" + hashlib.sha256(parsed.packed).digest()[:4]).hex(":")


def transit_addresses(prefix: str, taken: Collection[str] = ()) -> tuple[str, str]:
    """Choose the two addresses of the veth pair between the host and the overlay namespace, and return the host's
    first.

    They are link-local and derived from the agent's interface name `prefix`, so that several agents on one machine
    get different addresses. They avoid the /24 of every address in `taken`, and that of cloud metadata services.
    Raises Unavailable if no subnet is free.
    """
    first = int.from_bytes(hashlib.sha256(prefix.encode()).digest()[:2], "big")
    used = {address.rpartition(".")[0] for address in taken}
    for step in range(_TRANSIT_SUBNETS):
        base = f"169.254.{1 + (first + step) % _TRANSIT_SUBNETS}"
        if base not in used:
            return f"{base}.1", f"{base}.2"
    raise Unavailable("no link-local subnet (169.254.1.0 to 169.254.160.0) is free for the overlay networks")


_TRANSIT_SUBNETS = 160
_TRANSIT6 = ipaddress.IPv6Address("fd70:7973:7761:726d::")
TRANSIT6_PREFIX = 120


def transit6(address: str) -> str:
    """Derive the IPv6 address of an end of the link between the host and the overlay namespace from its IPv4
    address. It is not link-local, because the kernel does not forward from such addresses.
    """
    return str(_TRANSIT6 + int(ipaddress.IPv4Address(address))) if address else ""


def bridge_name(network: Network) -> str:
    return f"br{network.vni}" if network.vni else f"br-{short_hash(network.id)}"


def short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]


@lru_cache(maxsize=16384)
def veth_name(task_id: str, position: int) -> str:
    """Return the name of a task's veth end in the overlay namespace."""
    return f"t{hashlib.sha256(task_id.encode()).hexdigest()[:10]}.{position}"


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
