"""Describes the tunnel's nodes, and computes the addresses and routes inside it.

A node has one address for direct paths and one for each relay. So all paths are valid at once, and a sender chooses
one by the destination address alone, without telling the receiver or the relay.
"""

from dataclasses import dataclass
from functools import cached_property

from pyswarm.objects import PeerEntry
from pyswarm.rules.networks.data_path import canonical_key, is_private_address, tunnel_address, tunnel_prefix

DIRECT = 0
"""Stands for the direct path where a relay's number (`via`) is expected."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelNode:
    addr: str
    """The node's key in the network tables, which is also an address inside the tunnel."""
    key: str
    """The public key that the managers have announced; "" without WireGuard."""
    number: int = 0
    """0 if the peer table gives it none. It then has no address but `addr`."""
    id: str = ""
    hostname: str = ""
    candidates: tuple[str, ...] = ()
    """IP addresses at which the node may listen on the tunnel's port."""
    endpoints: tuple[str, ...] = ()
    """The addresses and ports from which relays receive its packets."""
    relays: bool = False
    translated: bool = False
    down: bool = False
    """Whether its agent is out of touch with the managers."""

    @classmethod
    def of(cls, entry: PeerEntry) -> TunnelNode:
        return cls(
            addr=entry.node_addr,
            key=entry.key,
            number=entry.number,
            id=entry.node_id,
            hostname=entry.hostname,
            candidates=entry.addresses,
            endpoints=entry.endpoints,
            relays=entry.relay,
            down=entry.down,
            translated=bool(entry.endpoints) or (is_private_address(entry.local_addr) and not entry.private),
        )

    @property
    def name(self) -> str:
        return self.hostname or self.id or self.addr

    @property
    def hidden(self) -> bool:
        """Whether NAT may keep others from starting a handshake. A manager must have its ports forwarded."""
        return self.translated and not self.relays

    @property
    def is_dual_stack(self) -> bool:
        return {":" in host for host in self.candidates} == {True, False}

    @property
    def has_only_private_addresses(self) -> bool:
        return bool(self.candidates) and all(map(is_private_address, self.candidates))

    def candidate_endpoints(self, port: int) -> tuple[str, ...]:
        """Return the endpoints at which WireGuard may reach the node, the most likely first."""
        hosts = (f"[{host}]" if ":" in host else host for host in self.candidates or (self.addr,))
        return tuple(dict.fromkeys((*(f"{host}:{port}" for host in hosts), *self.endpoints)))


@dataclass(frozen=True, kw_only=True)
class TunnelPlan:
    own: TunnelNode
    peers: tuple[TunnelNode, ...]
    mtu: int

    @cached_property
    def keyed_peers(self) -> tuple[TunnelNode, ...]:
        """The peers that WireGuard can tell apart: one for each key other than this node's. A key that is listed twice
        belongs to the live node with the lowest number."""
        owners = {"": self.own, canonical_key(self.own.key): self.own}
        for peer in sorted(self.peers, key=lambda peer: (peer.down, peer.number)):
            owners.setdefault(canonical_key(peer.key), peer)
        return tuple(peer for peer in self.peers if owners[canonical_key(peer.key)] is peer)

    @cached_property
    def relays(self) -> dict[int, TunnelNode]:
        """The relays that this node can use, by number."""
        return {peer.number: peer for peer in self.keyed_peers if peer.relays and self._numbered(peer)}

    def _numbered(self, peer: TunnelNode) -> bool:
        return bool(self.own.number and peer.number)

    def relays_to(self, peer: TunnelNode) -> list[int]:
        return sorted(self.relays.keys() - {peer.number}) if self._numbered(peer) else []

    def destination(self, peer: TunnelNode, via: int) -> str:
        """Return the peer's address on a path. That of the direct path stays the same through an upgrade."""
        return peer.addr if via == DIRECT else tunnel_address(peer.number, via)

    def source(self, via: int) -> str:
        return self.destination(self.own, via)

    def routes(self) -> dict[str, str]:
        """Map the destination of each route to its source address. These are all of this node's addresses."""
        default = "::/0" if ":" in self.own.addr else "default"
        return {default: self.own.addr} | {tunnel_prefix(via): self.source(via) for via in self.relays}

    def allowed_ips(self, peer: TunnelNode) -> frozenset[str]:
        """Return the subnets that WireGuard sends to the peer, and accepts from it."""
        subnets = {host_subnet(peer.addr)}
        if self.own.relays and self._numbered(peer):
            subnets.add(host_subnet(tunnel_address(peer.number, self.own.number)))
        if peer.number in self.relays:
            subnets.add(tunnel_prefix(peer.number))
        return frozenset(subnets)


def host_subnet(address: str) -> str:
    return f"{address}/{128 if ':' in address else 32}"
