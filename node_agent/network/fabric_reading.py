"""Reads the current state of the fabric (the namespace that holds the overlay networks) from the kernel."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from node_agent.network import netlink
from node_agent.network.plan.overlay import NetworkPlan


@dataclass(frozen=True, slots=True)
class Actual:
    """The state of the overlay namespace, as dumped by the kernel."""

    addresses: Sequence[tuple[int, str]]
    neighbours: Sequence[tuple[int, str, str]]
    marks: Sequence[tuple[int, int]]
    mtus: Mapping[int, int]

    def plan(self, wanted: NetworkPlan) -> NetworkPlan:
        """Return a network's actual state in the kernel as a `NetworkPlan`, for comparison with the desired state
        `wanted`.

        The result is a copy of `wanted` with the addresses and neighbour entries that really exist.
        Routes are not read from the kernel. The result lists none, which makes the caller set all routes again.
        """
        present = {mark for mark, table in self.marks if mark == table}
        entries = {(ip, mac) for index, ip, mac in self.neighbours if index == wanted.index}
        peers = frozenset(
            peer for peer in wanted.peers if peer.mark in present and (peer.gateway, peer.mac) in entries
        )
        gateways = {peer.gateway for peer in wanted.peers}
        return replace(
            wanted,
            mtu=self.mtus.get(wanted.index, wanted.mtu),
            addresses=frozenset(cidr for i, cidr in self.addresses if i == wanted.index and _assigned(cidr)),
            routes=frozenset(),
            neighbours=frozenset((ip, mac) for ip, mac in entries if ip not in gateways),
            peers=peers,
        )


def _assigned(cidr: str) -> bool:
    """Return whether pyswarm assigned the address, which is false for the link-local address that IPv6
    assigns automatically.
    """
    return not cidr.startswith("fe80:")


def read_actual(route: netlink.Socket) -> Actual:
    return Actual(
        addresses=route.addresses(),
        neighbours=route.neighbours(),
        marks=route.marks(),
        mtus={link.index: link.mtu for link in route.links()},
    )
