"""Computes the netlink messages and nftables commands that take a node's overlay networks from one planned state to
another. The *fabric* is the network namespace that holds these networks."""

from collections.abc import Mapping
from dataclasses import replace

from node_agent.network import link_messages, netlink, nft, route_messages
from node_agent.network.conntrack_cleanup import Plans, changed_networks
from node_agent.network.host_side import RULE_PRIORITY
from node_agent.network.plan.addresses import veth_name
from node_agent.network.plan.cloud_metadata import EXCEPTIONS_TABLE, exceptions_table
from node_agent.network.plan.interfaces import Interface
from node_agent.network.plan.overlay import NetworkPlan, Peer, sorted_peers
from node_agent.network.plan.rules import Ruleset, merge

_SOURCE_TABLE = 1000
FAMILY_TABLE = f"ip {nft.FABRIC_TABLE}"
FAMILY_TABLE6 = f"ip6 {nft.FABRIC_TABLE}"


def tunnel_ends(state: Plans) -> Mapping[str, Mapping[str, str]]:
    return {key: plan.tunnel_ends for key, plan in state.networks.items() if plan.encrypted}


def whole_ruleset(state: Plans) -> Ruleset:
    networks = [state.networks[network_id].rules for network_id in sorted(state.networks)]
    return merge([*networks, state.ports.fabric])


def bridge_only(plan: NetworkPlan) -> NetworkPlan:
    """Return a network's plan as it is when its bridge has just been created."""
    return replace(plan, addresses=frozenset(), routes=frozenset(), neighbours=frozenset(), peers=frozenset())


def rule_changes(old: Plans, new: Plans) -> str:
    """Return the nftables commands that turn the rules of the plans `old` into those of the plans `new`.

    Each network's rules can be compared separately, because no two networks share an nftables chain or set element.
    """
    parts: list[str] = []
    for before, after in changed_networks(old, new):
        parts.append(nft.change(FAMILY_TABLE, before.rules, after.rules))
        parts.append(nft.change(FAMILY_TABLE6, before.rules6, after.rules6))
    if old.ports is not new.ports:
        parts.append(nft.change(FAMILY_TABLE, old.ports.fabric, new.ports.fabric))
        parts.append(nft.change(FAMILY_TABLE6, old.ports.fabric6, new.ports.fabric6))
    if old.ports.metadata_exceptions != new.ports.metadata_exceptions:
        parts.append(write_metadata_exceptions(new))
    was, now = any_lost(old), any_lost(new)
    return "".join(
        (*parts, *(nft.reject_chain_commands(table, was, now) for table in (FAMILY_TABLE, FAMILY_TABLE6)))
    )


def write_metadata_exceptions(state: Plans) -> str:
    return nft.replace(EXCEPTIONS_TABLE, exceptions_table(state.ports.metadata_exceptions))


def any_lost(state: Plans) -> bool:
    """Return whether any network has a task on a node that is down."""
    return any(
        rules.elements.get("lost") for plan in state.networks.values() for rules in (plan.rules, plan.rules6)
    )


def network_changes(old: NetworkPlan, new: NetworkPlan) -> list[netlink.Message]:
    """Return the netlink messages that change a bridge's MTU, addresses, routes and neighbours from
    `old` to `new`, additions first.
    """
    index = new.index
    messages = [route_messages.address(index, cidr) for cidr in _by_prefix(new.addresses - old.addresses)]
    if old.mtu != new.mtu:
        messages.append(link_messages.link_mtu(index, new.mtu))
    messages += [route_messages.route(subnet, index=index) for subnet in sorted(new.routes - old.routes)]
    kept = {ip for ip, _ in new.neighbours}
    gone = sorted((ip, mac) for ip, mac in old.neighbours - new.neighbours if ip not in kept)
    messages += [route_messages.neighbour(index, ip, mac, delete=True) for ip, mac in gone]
    messages += [
        route_messages.neighbour(index, ip, mac) for ip, mac in sorted(new.neighbours - old.neighbours)
    ]
    for peer in sorted_peers(old.peers - new.peers):
        messages.append(peer_rule(peer, delete=True))
        messages.append(route_messages.neighbour(index, peer.gateway, peer.mac, delete=True))
    for peer in sorted_peers(new.peers - old.peers):
        messages.append(route_messages.neighbour(index, peer.gateway, peer.mac))
        messages.append(
            route_messages.route("default", gateway=peer.gateway, index=index, table=peer.mark, onlink=True)
        )
        messages.append(peer_rule(peer))
    messages += [
        route_messages.address(index, cidr, delete=True) for cidr in sorted(old.addresses - new.addresses)
    ]
    return messages


def _by_prefix(cidrs: frozenset[str]) -> list[str]:
    """Sort a bridge's addresses by prefix length, which puts gateway addresses before virtual IPs. A gateway must come
    first, because a bridge uses its first address as the source of its packets."""
    return sorted(cidrs, key=lambda cidr: (int(cidr.partition("/")[2]), cidr))


def peer_rule(peer: Peer, *, delete: bool = False) -> netlink.Message:
    return route_messages.rule(mark=peer.mark, table=peer.mark, priority=RULE_PRIORITY, delete=delete)


def add_aliases(index: int, aliases: frozenset[str]) -> list[netlink.Message]:
    """Return the messages that add addresses to a link. None is ever deleted: open connections may still use it."""
    return [route_messages.address(index, cidr) for cidr in sorted(aliases)]


def task_veth(task_id: str, position: int, interface: Interface, descriptor: int) -> list[netlink.Message]:
    name = veth_name(task_id, position)
    pair = link_messages.veth(
        name,
        interface.name,
        peer_netns=descriptor,
        peer_mac=interface.mac,
        mtu=interface.mtu,
        master=interface.bridge_index,
    )
    return [pair, link_messages.hairpin(name)]


def task_messages(interfaces: Mapping[int, Interface]) -> list[netlink.Message]:
    """Return the messages that configure a task's namespace once its links exist. `interfaces` is keyed by the
    interface index in that namespace."""
    messages = [link_messages.link_up(1)]
    for index, interface in interfaces.items():
        messages.append(link_messages.link_up(index))
        addresses = (*interface.outbound_addresses, *interface.addresses)
        messages += [route_messages.address(index, cidr) for cidr in addresses]
    for index, interface in interfaces.items():
        for gateway in interface.gateways:
            messages.append(route_messages.route("default", gateway=gateway, index=index))
        for address, gateway in interface.source_gateways:
            table = _SOURCE_TABLE + index
            messages.append(route_messages.route("default", gateway=gateway, index=index, table=table))
            messages.append(route_messages.rule(source=address, table=table, priority=RULE_PRIORITY))
    return messages
