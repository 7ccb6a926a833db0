"""This node's copy of the network tables and the routing mesh's port table, as sent by the managers.

A network's table lists its tasks, VIPs and DNS names. The managers send either a complete set, which replaces
everything, or a delta, which changes only the members, services and ports that it names. This module does no
I/O.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from pyswarm.errors import Unavailable
from pyswarm.objects import (
    Assignments,
    IngressChange,
    IngressPort,
    NetworkChange,
    NetworkTable,
    PeerTable,
    ProxyTable,
    Task,
    ingress_order,
)

NO_DOMAINS = ProxyTable(complete=True)


class Tables:
    """This node's copy of the routing data that the managers send: the members of each network, the routing mesh's
    ports and the HTTP proxy's routes."""

    def __init__(self) -> None:
        self.networks: dict[str, NetworkTable] = {}
        self.ingress: tuple[IngressPort, ...] = ()
        self.proxy = NO_DOMAINS
        self.peers: PeerTable | None = None

    def update(self, assignments: Assignments) -> None:
        """Update the network tables from the managers' assignments, which are a complete set or a delta.

        Raises Unavailable if a delta refers to an unknown network; the caller must then reopen the stream,
        which starts with the complete set.
        """
        if assignments.complete:
            self.networks.clear()
            self.ingress = ()
            self.proxy = NO_DOMAINS
        if assignments.peers is not None:
            self.peers = (self.peers or PeerTable()).updated(assignments.peers)
        if assignments.proxy is not None:
            self.proxy = changed_proxy_table(self.proxy, assignments.proxy)
        self.networks.update({table.network.id: table for table in assignments.networks})
        for change in assignments.network_changes:
            table = self.networks.get(change.network_id)
            if table is None:
                raise Unavailable(
                    f"the manager sent an update for network {change.network_id}, which this node does not know"
                )
            self.networks[change.network_id] = changed_table(table, change)
        for network_id in assignments.removed_networks:
            self.networks.pop(network_id, None)
        if assignments.ingress is not None:
            self.ingress = assignments.ingress
        if assignments.ingress_changes:
            self.ingress = changed_ingress(self.ingress, assignments.ingress_changes)

    def behind_proxy(self, task: Task) -> bool:
        """Return whether the HTTP proxy of any node may be sending requests to the task."""
        return task.proxied or any(service.service_id == task.service_id for service in self.proxy.services)

    def reached_from(self, task: Task, *, except_node: str) -> bool:
        """Return whether nodes other than `except_node` (a node id) may be sending traffic to the task, over one of its
        networks or through the routing mesh. Every node takes part in the routing mesh, whether or not it runs tasks.
        A published port counts only while it has targets: without any, its requests fail anyway."""
        attached = {attachment.network_id for attachment in task.networks}
        members = any(
            member.node_id != except_node
            for network_id, table in self.networks.items()
            if network_id in attached
            for member in table.members
        )
        published = any(port.targets for port in self.ingress if port.service_id == task.service_id)
        return members or published


def changed_table(table: NetworkTable, change: NetworkChange) -> NetworkTable:
    """Return the table with the change applied, in the managers' order: members by task id, services by name."""
    members = {member.task_id: member for member in table.members}
    update(members, {member.task_id: member for member in change.members}, change.removed_members)
    services = {entry.service_id: entry for entry in table.services}
    update(services, {entry.service_id: entry for entry in change.services}, change.removed_services)
    return replace(
        table,
        members=tuple(members[id] for id in sorted(members)),
        services=tuple(sorted(services.values(), key=lambda entry: (entry.name, entry.service_id))),
        node_addrs=table.node_addrs if change.node_addrs is None else change.node_addrs,
        tunnel_ends=table.tunnel_ends if change.tunnel_ends is None else change.tunnel_ends,
    )


def changed_proxy_table(table: ProxyTable, change: ProxyTable) -> ProxyTable:
    """Apply an update from the managers to the HTTP proxy's table of services, certificates and ACME challenges.
    Returns the new table."""
    if change.complete:
        return change
    return ProxyTable(
        complete=True,
        services=_merged(table.services, change.services, change.removed_services, lambda s: s.service_id),
        certificates=_merged(
            table.certificates, change.certificates, change.removed_certificates, lambda c: c.id
        ),
        challenges=_merged(table.challenges, change.challenges, change.removed_challenges, lambda c: c.token),
        settings=change.settings or table.settings,
    )


def _merged[T](
    old: Iterable[T], new: Iterable[T], removed: Iterable[str], key: Callable[[T], str]
) -> tuple[T, ...]:
    items = {key(item): item for item in old}
    update(items, {key(item): item for item in new}, removed)
    return tuple(items[each] for each in sorted(items))


def update[T](known: dict[str, T], updates: Mapping[str, T], removed: Iterable[str]) -> None:
    """Update `known` in place: add or replace the entries in `updates`, and delete the ids in `removed`."""
    known.update(updates)
    for id in removed:
        known.pop(id, None)


def changed_ingress(
    ports: Iterable[IngressPort], changes: Iterable[IngressChange]
) -> tuple[IngressPort, ...]:
    """Return the routing mesh's published ports with `changes` applied. Each change replaces all ports of one
    service."""
    updates = {change.service_id: change.ports for change in changes}
    kept = [port for port in ports if port.service_id not in updates]
    return tuple(
        sorted(
            (*kept, *(port for service_ports in updates.values() for port in service_ports)),
            key=ingress_order,
        )
    )
