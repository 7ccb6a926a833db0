"""A task's interfaces: names, addresses, and which of them is the way out."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from node_agent.network.plan.addresses import LOCAL_SUBNET, is_v4, task_mac, v4_addresses
from node_agent.network.plan.overlay import NetworkPlan
from pyswarm.errors import Unavailable
from pyswarm.objects import Network, NetworkAttachment, NetworkTable, Task
from pyswarm.specs import NetworkAttachmentSpec
from pyswarm.validation.lan_networks import Lan, lan_of


def reaches_outside(task: Task, tables: Mapping[str, NetworkTable]) -> bool:
    """Whether the task may open connections to the outside: on a network that is not internal. The ingress network,
    which it has for its published ports, is only one where it has no other."""
    networks = [tables[a.network_id].network.spec for a in task.networks if a.network_id in tables]
    own = [spec for spec in networks if not spec.ingress]
    return not task.networks or any(not spec.internal for spec in own or networks)


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """One veth of a task."""

    name: str
    index: int
    bridge_index: int
    mac: str
    mtu: int
    addresses: tuple[str, ...]
    gateways: tuple[str, ...] = ()
    """Gateways of default routes through this interface, by either family; () when it is not the way out."""
    source_gateways: tuple[tuple[str, str], ...] = ()
    """(own address, gateway): what is sent from that address leaves by this interface (answers to clients outside)."""
    lan: Lan | None = None
    """Of a link on the machine's own network, which has no bridge of ours."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskPlan:
    """A task's namespace."""

    interfaces: tuple[Interface, ...] = ()
    ipv6: bool = False
    forwards_dns: bool = True
    """Whether names outside are resolved for it."""


def plan_task(
    task: Task, tables: Mapping[str, NetworkTable], plans: Mapping[str, NetworkPlan], local_address: str = ""
) -> TaskPlan:
    """Interfaces in the order of the attachments. The way out is the non-internal network with the highest
    gw_priority, then priority, then the first; the ingress network only when there is no other.

    `local_address` is for a task without networks. Raises Unavailable when a network's table is not here.
    """
    if task.spec.container.network_mode == "none":
        return TaskPlan(forwards_dns=False)
    if not task.networks:
        return _local_task(local_address, plans)
    for attachment in task.networks:
        if attachment.network_id not in tables:
            raise Unavailable(
                f"task {task.id}: the table of network {attachment.network_id} has not arrived on this node yet"
            )
    ways_out = {v4: default_route(task, tables, v4=v4) for v4 in (True, False)}
    way_in = default_route(task, tables, published=True)
    taken = {spec.interface_name for spec in task.spec.networks if spec.interface_name}
    names = (name for name in (f"eth{number}" for number in range(1000)) if name not in taken)
    interfaces: list[Interface] = []
    for position, attachment in enumerate(task.networks):
        network = tables[attachment.network_id].network
        wish = attachment_spec(task, attachment.network_id)
        made = _interface(
            attachment,
            network,
            plans[attachment.network_id],
            [v4 for v4, carrier in ways_out.items() if carrier == position],
            answers=network.spec.ingress or position == way_in != ways_out[True],
        )
        # With the masks that Docker gives them.
        more = (f"{ip}/{16 if is_v4(ip) else 64}" for ip in wish.link_local)
        interface = replace(
            made,
            addresses=(*made.addresses, *(a for a in more if network.spec.enable_ipv6 or is_v4(a))),
            name=wish.interface_name or next(names),
            index=position + 2,
        )
        interfaces.append(interface)
    return TaskPlan(
        interfaces=tuple(interfaces),
        ipv6=any(tables[attachment.network_id].network.spec.enable_ipv6 for attachment in task.networks),
        forwards_dns=reaches_outside(task, tables),
    )


def _interface(
    attachment: NetworkAttachment,
    network: Network,
    plan: NetworkPlan,
    carries: Sequence[bool],
    *,
    answers: bool,
) -> Interface:
    """The interface of an attachment, without name and index; it carries the default routes of the families that
    `carries` has, True for IPv4, and with `answers` also what is sent from its own addresses."""
    gateways = [pool.gateway for pool in network.pools if pool.gateway]
    addresses = tuple(a for a in attachment.addresses if network.spec.enable_ipv6 or is_v4(a))
    source_gateways: tuple[tuple[str, str], ...] = ()
    if answers and (own := v4_addresses(gateways)):
        source_gateways = tuple((address, own[0]) for address in v4_addresses(addresses))
    return Interface(
        name="",
        index=0,
        bridge_index=plan.index,
        mac=attachment.mac_address or (task_mac(addresses[0]) if addresses else ""),
        mtu=plan.mtu,
        addresses=addresses,
        gateways=tuple(gateway for gateway in gateways if is_v4(gateway) in carries),
        source_gateways=source_gateways,
        lan=plan.lan,
    )


def _local_task(address: str, plans: Mapping[str, NetworkPlan]) -> TaskPlan:
    plan = plans[""]
    interface = Interface(
        name="eth0",
        index=2,
        bridge_index=plan.index,
        mac=task_mac(address),
        mtu=plan.mtu,
        addresses=(f"{address}/{LOCAL_SUBNET.prefixlen}",),
        gateways=(str(LOCAL_SUBNET[1]),),
    )
    return TaskPlan(interfaces=(interface,))


def attachment_spec(task: Task, network_id: str) -> NetworkAttachmentSpec:
    for spec in task.spec.networks:
        if spec.target == network_id:
            return spec
    return NetworkAttachmentSpec(target=network_id)


def default_route(
    task: Task, tables: Mapping[str, NetworkTable], *, v4: bool = True, published: bool = False
) -> int | None:
    """Position of the attachment that carries the family's default route; with `published`, of the one by which clients
    of published ports come, which is the same unless that is the machine's own network."""
    ranked: list[tuple[bool, int, int, int]] = []
    for position, attachment in enumerate(task.networks):
        network = tables[attachment.network_id].network
        if published and lan_of(network.spec.driver) is not None:
            continue
        if _leads_out(network, v4=v4):
            spec = attachment_spec(task, attachment.network_id)
            ranked.append((network.spec.ingress, -spec.gw_priority, -spec.priority, position))
    return min(ranked)[3] if ranked else None


def _leads_out(network: Network, *, v4: bool) -> bool:
    """The ingress network has IPv4 alone."""
    there = v4 or (network.spec.enable_ipv6 and not network.spec.ingress)
    gateways = [pool.gateway for pool in network.pools if pool.gateway]
    return there and not network.spec.internal and any(is_v4(gateway) is v4 for gateway in gateways)


def links(task: Task, plan: TaskPlan, places: Sequence[str]) -> Mapping[int, Interface]:
    """The interfaces of a task that was connected anew, by the positions of its networks."""
    found: dict[int, Interface] = {}
    for attachment, interface in zip(task.networks, plan.interfaces, strict=True):
        position = places.index(attachment.network_id)
        name = attachment_spec(task, attachment.network_id).interface_name or f"eth{position}"
        found[position] = replace(interface, name=name, index=position + 2)
    return found


NOWHERE = "-"
"""Stands for a network where a task has no link any more."""


def places(before: Sequence[str], now: Sequence[str]) -> tuple[str, ...]:
    """The networks of a task by the position of their links, which stay where they are: new ones fill the gaps."""
    found = [network if network in now else NOWHERE for network in before]
    for network in now:
        if network not in found:
            if NOWHERE in found:
                found[found.index(NOWHERE)] = network
            else:
                found.append(network)
    return tuple(found)
