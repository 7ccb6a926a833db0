"""Decides, from the leader's peer table, how this node exchanges overlay traffic with each other node."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from node_agent.network.plan.addresses import Node, is_v4
from node_agent.network.tunnel.plan import TunnelNode, TunnelPlan
from pyswarm.objects import PeerEntry, PeerTable
from pyswarm.rules.networks.data_path import encrypts, needs_tunnel

VXLAN_OVERHEAD, VXLAN6_OVERHEAD = 50, 70
MIN_IPV6_MTU = 1280
"""The kernel removes the IPv6 addresses of a link with a smaller MTU."""
_INTERNET_MTU = 1500


@dataclass(frozen=True, slots=True, kw_only=True)
class DataPath:
    """This node's view of the peer table. Nodes are named by their keys (`node_addr`).

    The defaults apply until the node has received a table."""

    node_addr: str = ""
    """This node's key; "" if that is its local address."""
    nodes: Mapping[str, PeerEntry] = field(default_factory=dict[str, PeerEntry])
    plain: Mapping[str, str] | None = None
    """The addresses of the nodes to which plain VXLAN is sent. With None, every node gets it at its key."""
    encrypted: frozenset[str] = frozenset()
    """The nodes to which all traffic goes through the tunnel."""
    senders: frozenset[str] | None = None
    """The addresses from which plain VXLAN is accepted; None for any."""
    tunnel_peers: frozenset[str] = frozenset()
    """The nodes to which there is a tunnel even without an encrypted network."""
    uses_plain: bool = True
    shared_mtu: int = 0
    """See `Node.shared_mtu`."""
    serial: int = 0
    """The serial number of the encryption policy."""

    def plain_address(self, node_addr: str) -> str:
        """Return where to send plain VXLAN for a node, or "" if it must get none."""
        return node_addr if self.plain is None else self.plain.get(node_addr, "")


NO_PEER_TABLE = DataPath()


def plan_data_path(table: PeerTable | None, node: Node) -> DataPath:
    if table is None:
        return NO_PEER_TABLE
    own = next((peer for peer in table.peers if peer.node_id == node.id), None)
    if own is None:
        return DataPath(plain={}, senders=frozenset(), uses_plain=False)
    policy = table.policy
    nodes = {peer.node_addr: peer for peer in table.peers}
    others = [peer for peer in nodes.values() if peer is not own and peer.node_addr]
    encrypted = frozenset(peer.node_addr for peer in others if encrypts(policy.send, own, peer))
    any_tunnel = any(needs_tunnel(policy.prepare, peer) for peer in table.peers)
    # After an address change, only the leader can tell whether this node is still on the private network.
    confirmed = others if own.local_addr == node.local_addr else []
    senders = [peer for peer in confirmed if not encrypts(policy.require, own, peer)]
    return DataPath(
        node_addr=own.node_addr,
        nodes=nodes,
        plain={peer.node_addr: peer.local_addr for peer in confirmed if peer.node_addr not in encrypted},
        encrypted=encrypted,
        senders=frozenset(addr for peer in senders for addr in (peer.local_addr, peer.observed_addr) if addr),
        tunnel_peers=frozenset(
            peer.node_addr
            for peer in others
            if encrypts(policy.prepare, own, peer) or (any_tunnel and (own.relay or peer.relay))
        ),
        uses_plain=is_v4(node.local_addr) and not needs_tunnel(policy.require, own),
        shared_mtu=_shared_mtu(table.peers) if any_tunnel else 0,
        serial=policy.serial,
    )


def wireguard_overhead(local_addr: str) -> int:
    """Return the size of the WireGuard (32 bytes), UDP and IP headers, with room for up to 15 bytes of padding.
    wireguard-go adds the padding even if the packet then exceeds the MTU."""
    return 80 if is_v4(local_addr) else 96


def _shared_mtu(peers: Sequence[PeerEntry]) -> int:
    """Return the overlay MTU that fits every node's tunnel.

    All nodes must agree on it, because a bridge silently drops a frame that exceeds the receiving task's MTU."""
    link = min(_INTERNET_MTU, *(peer.mtu or _INTERNET_MTU for peer in peers))
    overhead = max(wireguard_overhead(peer.local_addr) for peer in peers) + VXLAN_OVERHEAD
    return max(link - overhead, MIN_IPV6_MTU)


def plan_tunnel(data_path: DataPath, node: Node, ends: Mapping[str, str]) -> TunnelPlan:
    """Plan the tunnel. `ends` has the public keys of the nodes on this node's encrypted networks."""

    def tunnel_node(node_addr: str) -> TunnelNode:
        entry, key = data_path.nodes.get(node_addr), ends.get(node_addr, "")
        if entry is None:
            return TunnelNode(addr=node_addr, key=key)
        addresses = entry.addresses or (entry.local_addr,)
        return TunnelNode.of(replace(entry, key=entry.key or key, addresses=addresses))

    own_mtu = node.underlay_mtu - wireguard_overhead(node.local_addr)
    return TunnelPlan(
        own=tunnel_node(node.addr),
        peers=tuple(map(tunnel_node, sorted({*data_path.tunnel_peers, *ends} - {node.addr}))),
        mtu=node.shared_mtu + VXLAN_OVERHEAD if node.shared_mtu else own_mtu,
    )
