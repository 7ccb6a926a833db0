"""Plans a task's interfaces: their names, addresses and default routes."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from node_agent.network.plan.addresses import LOCAL_SUBNET, is_v4, outbound6, task_mac, v4_addresses
from node_agent.network.plan.overlay import NetworkPlan
from pyswarm.errors import Unavailable
from pyswarm.objects import Network, NetworkAttachment, NetworkTable, Task
from pyswarm.rules.networks.lan_networks import Lan, lan_of
from pyswarm.specs import NetworkAttachmentSpec


def reaches_outside(task: Task, tables: Mapping[str, NetworkTable]) -> bool:
    """Return whether the task may open outbound connections.

    It may if one of its networks is not internal, or if it has no networks. The ingress network is ignored unless
    it is the task's only network.
    """
    if task.spec.container.network_mode == "none":
        return False
    networks = [tables[a.network_id].network.spec for a in task.networks if a.network_id in tables]
    non_ingress = [spec for spec in networks if not spec.ingress]
    return not task.networks or any(not spec.internal for spec in non_ingress or networks)


def needs_lan_filter(task: Task, tables: Mapping[str, NetworkTable]) -> bool:
    """Return whether the task's own namespace must close a cloud's metadata service (see `cloud_metadata`)."""
    networks = (tables[a.network_id].network for a in task.networks if a.network_id in tables)
    return not task.spec.container.cloud_metadata and any(lan_of(network.spec.driver) for network in networks)


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """One veth of a task."""

    name: str
    bridge_index: int
    mac: str
    mtu: int
    addresses: tuple[str, ...]
    outbound_addresses: tuple[str, ...] = ()
    """Node-local source addresses, which no name may resolve to."""
    gateways: tuple[str, ...] = ()
    """The gateways of the default routes through this interface, for both families. () if it has no default route."""
    source_gateways: tuple[tuple[str, str], ...] = ()
    """Source-based routes, as pairs of (an address of this interface, the gateway to use).

    Packets with that source address leave through this interface regardless of the default route, so that replies
    reach the external clients of published ports.
    """
    lan: Lan | None = None
    """Set for a macvlan or ipvlan interface, which has no bridge in the overlay namespace."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskPlan:
    """The desired configuration of a task's network namespace: its interfaces, IPv6 support and DNS forwarding."""

    interfaces: tuple[Interface, ...] = ()
    ipv6: bool = False
    forwards_dns: bool = True
    """Whether the task's DNS queries for external names are forwarded to upstream servers."""
    filters_lan: bool = False
    """The result of `needs_lan_filter`."""


def plan_task(
    task: Task, tables: Mapping[str, NetworkTable], plans: Mapping[str, NetworkPlan], local_address: str = ""
) -> TaskPlan:
    """Plan a task's interfaces, in the order of its network attachments.

    The default route uses the non-internal network with the highest `gw_priority`; ties go to the highest
    `priority`, then to the first attachment. The ingress network gets the default route only if no other network
    can. `local_address` is the address on the node-local bridge for a task without networks. Raises Unavailable if
    the managers have not yet sent the table of one of the networks.
    """
    if task.spec.container.network_mode == "none":
        return TaskPlan(forwards_dns=False)
    if not task.networks:
        return _local_task(local_address, plans)
    for attachment in task.networks:
        if attachment.network_id not in tables:
            raise Unavailable(
                f"task {task.id}: the configuration of network {attachment.network_id} has not arrived on this node yet"
            )
    outbound = {v4: default_route(task, tables, v4=v4) for v4 in (True, False)}
    inbound = default_route(task, tables, published=True)
    taken = {spec.interface_name for spec in task.spec.networks if spec.interface_name}
    names = (name for name in (f"eth{number}" for number in range(1000)) if name not in taken)
    interfaces: list[Interface] = []
    for position, attachment in enumerate(task.networks):
        network = tables[attachment.network_id].network
        requested = attachment_spec(task, attachment.network_id)
        planned = _interface(
            attachment,
            network,
            plans[attachment.network_id],
            [v4 for v4, route_position in outbound.items() if route_position == position],
            answers_ports=network.spec.ingress or position == inbound != outbound[True],
        )
        # Use the same prefix lengths as Docker.
        link_local = (f"{ip}/{16 if is_v4(ip) else 64}" for ip in requested.link_local)
        interface = replace(
            planned,
            addresses=(*planned.addresses, *(a for a in link_local if network.spec.enable_ipv6 or is_v4(a))),
            name=requested.interface_name or next(names),
        )
        if outbound[False] is None:
            interface = _with_outbound6(interface, plans[attachment.network_id])
        interfaces.append(interface)
    return TaskPlan(
        interfaces=tuple(interfaces),
        ipv6=any(plans[attachment.network_id].ipv6 for attachment in task.networks),
        forwards_dns=reaches_outside(task, tables),
        filters_lan=needs_lan_filter(task, tables),
    )


def _interface(
    attachment: NetworkAttachment,
    network: Network,
    plan: NetworkPlan,
    default_routes: Sequence[bool],
    *,
    answers_ports: bool,
) -> Interface:
    """Plan the interface for one network attachment, without its name.

    `default_routes` lists the address families whose default route uses this interface (True for IPv4, False for
    IPv6). If `answers_ports` is true, packets whose source is one of this interface's addresses are routed through
    it regardless of the default route, so that replies reach the clients of published ports.
    """
    gateways = [pool.gateway for pool in network.pools if pool.gateway]
    addresses = tuple(a for a in attachment.addresses if network.spec.enable_ipv6 or is_v4(a))
    source_gateways: tuple[tuple[str, str], ...] = ()
    if answers_ports and (v4_gateways := v4_addresses(gateways)):
        source_gateways = tuple((address, v4_gateways[0]) for address in v4_addresses(addresses))
    return Interface(
        name="",
        bridge_index=plan.index,
        mac=attachment.mac_address or (task_mac(addresses[0]) if addresses else ""),
        mtu=plan.mtu,
        addresses=addresses,
        gateways=tuple(gateway for gateway in gateways if is_v4(gateway) in default_routes),
        source_gateways=source_gateways,
        lan=plan.lan,
    )


def _local_task(address: str, plans: Mapping[str, NetworkPlan]) -> TaskPlan:
    plan = plans[""]
    interface = Interface(
        name="eth0",
        bridge_index=plan.index,
        mac=task_mac(address),
        mtu=plan.mtu,
        addresses=(f"{address}/{LOCAL_SUBNET.prefixlen}",),
        gateways=(str(LOCAL_SUBNET[1]),),
    )
    return TaskPlan(interfaces=(_with_outbound6(interface, plan),), ipv6=plan.ipv6)


def _with_outbound6(interface: Interface, plan: NetworkPlan) -> Interface:
    if not plan.outbound6:
        return interface
    return replace(
        interface,
        outbound_addresses=tuple(map(outbound6, interface.addresses[:1])),
        gateways=(*interface.gateways, *map(outbound6, interface.gateways)),
    )


def attachment_spec(task: Task, network_id: str) -> NetworkAttachmentSpec:
    for spec in task.spec.networks:
        if spec.target == network_id:
            return spec
    return NetworkAttachmentSpec(target=network_id)


def default_route(
    task: Task, tables: Mapping[str, NetworkTable], *, v4: bool = True, published: bool = False
) -> int | None:
    """Return the index in `task.networks` of the network that gets the task's default route, for IPv4 if `v4` is true
    and otherwise for IPv6. Returns None if no network qualifies.

    If `published` is true, macvlan and ipvlan networks are left out of the choice. The result is then the network on
    which connections to the task's published ports arrive.
    """
    ranked: list[tuple[bool, int, int, int]] = []
    for position, attachment in enumerate(task.networks):
        network = tables[attachment.network_id].network
        if published and lan_of(network.spec.driver) is not None:
            continue
        if _has_default_route(network, v4=v4):
            spec = attachment_spec(task, attachment.network_id)
            ranked.append((network.spec.ingress, -spec.gw_priority, -spec.priority, position))
    return min(ranked)[3] if ranked else None


def _has_default_route(network: Network, *, v4: bool) -> bool:
    """Return whether the network can provide a default route for the family. The ingress network has only IPv4."""
    has_family = v4 or (network.spec.enable_ipv6 and not network.spec.ingress)
    gateways = [pool.gateway for pool in network.pools if pool.gateway]
    return has_family and not network.spec.internal and any(is_v4(gateway) is v4 for gateway in gateways)


def links(task: Task, plan: TaskPlan, order: Sequence[str]) -> Mapping[int, Interface]:
    """Return the planned interfaces of a running task, keyed by position: 0 for eth0, 1 for eth1 and so on.

    `order` lists the id of the network at each position. It can differ from the order of `task.networks`, because an
    interface keeps its position when the task is connected to, or disconnected from, another network.
    """
    found: dict[int, Interface] = {}
    for attachment, interface in zip(task.networks, plan.interfaces, strict=True):
        position = order.index(attachment.network_id)
        name = attachment_spec(task, attachment.network_id).interface_name or f"eth{position}"
        found[position] = replace(interface, name=name)
    return found


NOWHERE = "-"
"""Marks an interface position that is free, because the task was disconnected from that network."""


def interface_order(before: Sequence[str], now: Sequence[str]) -> tuple[str, ...]:
    """Assign a task's networks to interface positions (eth0, eth1, ...) after a change.

    Existing networks keep their position, and new ones fill the gaps.
    """
    found = [network if network in now else NOWHERE for network in before]
    for network in now:
        if network not in found:
            if NOWHERE in found:
                found[found.index(NOWHERE)] = network
            else:
                found.append(network)
    return tuple(found)
