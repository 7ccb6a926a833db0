"""Plans the network on which nodes probe their plain VXLAN paths, and chooses the nodes to probe.

It is an overlay network without tasks, on which each node's bridge has an address. So a probe takes the same port and
filters as the tasks' traffic, and the peer's kernel answers it whether or not its agent runs."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network

from node_agent.network.plan.addresses import Node, node_mac
from node_agent.network.plan.data_path import MIN_IPV6_MTU, DataPath
from node_agent.network.plan.overlay import NetworkPlan, bridge_index
from pyswarm.objects import NetworkTable, PeerEntry

PROBE_NETWORK = "probes"
MAX_TARGETS = 50
"""The most nodes that one node probes."""
_VNI = 4095
"""The managers allocate VNIs from 4096 on."""
_SUBNET = IPv4Network("241.0.0.0/18")
"""Has an address for each node number. It is reserved, so it hides no destination from the tasks."""


@dataclass(frozen=True, slots=True)
class Target:
    node_id: str
    network_ids: tuple[str, ...]
    """The networks on which this node sends to the target's tasks."""


def plan_probe_network(data_path: DataPath, node: Node) -> NetworkPlan | None:
    """Return the probe network, or None if this node has no plain path."""
    peers = _plain_peers(data_path)
    if not peers:
        return None
    own = data_path.nodes[data_path.node_addr]
    return NetworkPlan(
        network_id=PROBE_NETWORK,
        bridge=f"br{_VNI}",
        index=bridge_index(_VNI),
        vni=_VNI,
        mac=node_mac(node.addr),
        mtu=MIN_IPV6_MTU,
        ipv6=False,
        addresses=frozenset({f"{_address(own)}/{_SUBNET.prefixlen}"}),
        neighbours=frozenset((_address(peer), node_mac(peer.node_addr)) for peer in peers),
        forwards=frozenset((node_mac(peer.node_addr), peer.node_addr) for peer in peers),
    )


def choose_targets(
    data_path: DataPath, tables: Iterable[NetworkTable], *, accepts_clients: bool
) -> Mapping[str, Target]:
    """Return the nodes to whose healthy tasks this node sends plain VXLAN, by their addresses on the probe network.

    The ingress network counts only if this node `accepts_clients` for published ports or domains. Of too many nodes,
    each takes those that follow its own number, so that the probes spread over all of them."""
    networks: dict[str, list[str]] = {}
    for table in tables:
        network = table.network
        if network.vni and not network.spec.encrypted and (accepts_clients or not network.spec.ingress):
            for node_id in {member.node_id for member in table.members if member.healthy}:
                networks.setdefault(node_id, []).append(network.id)
    peers = [peer for peer in _plain_peers(data_path) if peer.node_id in networks]
    if len(peers) > MAX_TARGETS:
        own_number = data_path.nodes[data_path.node_addr].number
        peers.sort(key=lambda peer: (peer.number < own_number, peer.number))
    return {
        _address(peer): Target(peer.node_id, tuple(sorted(networks[peer.node_id])))
        for peer in peers[:MAX_TARGETS]
    }


def _plain_peers(data_path: DataPath) -> list[PeerEntry]:
    peers = (data_path.nodes[node_addr] for node_addr in data_path.plain or ())
    return [peer for peer in peers if peer.number]  # a node's record gets one only when the node registers


def _address(peer: PeerEntry) -> str:
    return str(_SUBNET[peer.number])
