"""Keeps agents without the peer table from sending plain text where encryption is due. Does no I/O.

Such an agent sends plain VXLAN to every node in its tables, so the leader leaves those nodes out."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from manager.routing.members import ingress_network
from manager.state import View
from pyswarm.data_path import encrypts
from pyswarm.objects import Assignments, IngressPort, Network, NetworkChange, NetworkTable, Node, PeerTable


def hidden_addresses(table: PeerTable, node: Node) -> frozenset[str]:
    """Return the `node_addr` of each peer to which `node` must not send plain VXLAN."""
    return frozenset(
        peer.node_addr
        for peer in table.peers
        if peer.node_addr != node.data_path_addr and encrypts(table.policy.send, node, peer)
    )


def without_nodes(view: View, assignments: Assignments, hidden: frozenset[str]) -> Assignments:
    """Remove the nodes with the `hidden` addresses, and their tasks, from all networks that are not encrypted."""

    def hidden_on(network: Network | None) -> frozenset[str]:
        return frozenset() if network is not None and network.spec.encrypted else hidden

    on_ingress = hidden_on(ingress_network(view))
    return replace(
        assignments,
        networks=tuple(_table(table, hidden_on(table.network)) for table in assignments.networks),
        network_changes=tuple(
            _change(change, hidden_on(view.get(Network, change.network_id)))
            for change in assignments.network_changes
        ),
        ingress=assignments.ingress and _ports(assignments.ingress, on_ingress),
        ingress_changes=tuple(
            replace(change, ports=_ports(change.ports, on_ingress)) for change in assignments.ingress_changes
        ),
    )


def _table(table: NetworkTable, hidden: frozenset[str]) -> NetworkTable:
    return replace(
        table,
        members=tuple(member for member in table.members if member.node_addr not in hidden),
        node_addrs=tuple(addr for addr in table.node_addrs if addr not in hidden),
    )


def _change(change: NetworkChange, hidden: frozenset[str]) -> NetworkChange:
    return replace(
        change,
        members=tuple(member for member in change.members if member.node_addr not in hidden),
        node_addrs=change.node_addrs and tuple(addr for addr in change.node_addrs if addr not in hidden),
    )


def _ports(ports: Iterable[IngressPort], hidden: frozenset[str]) -> tuple[IngressPort, ...]:
    return tuple(
        replace(port, targets=tuple(target for target in port.targets if target.node_addr not in hidden))
        for port in ports
    )
