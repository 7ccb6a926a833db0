"""Incrementally maintains the routing data that the leader sends to nodes: a *network table* for each network (the
attached tasks with their addresses and DNS names), and the *ingress table* (the routing mesh's published ports).

Each table is built once, and the updates for all nodes refer to that same object, so it needs to be serialized only
once."""

from bisect import bisect_left, insort
from collections.abc import Iterable, Mapping

from manager.core.state import View
from manager.dispatcher.proxy_table import ProxyTracker
from manager.networks.data_path import claims
from manager.networks.data_path.peers import registered_nodes
from manager.networks.members import (
    ingress_network,
    ingress_target,
    member_of,
    node_addresses,
    service_entries,
)
from pyswarm.objects import (
    IngressChange,
    IngressPort,
    IngressTarget,
    Member,
    Network,
    NetworkChange,
    NetworkTable,
    Node,
    Service,
    ServiceEntry,
    Task,
    TunnelEnd,
    ingress_order,
)
from pyswarm.specs import PortConfig

MAX_SINGLE_PORTS = 16
"""A service with more ingress ports than this gets one combined entry in the ingress table, instead of one entry per
port."""


class MemberTable:
    """One network's table of members (task addresses and DNS names), updated incrementally. Each change increases
    `number` by one, and `change` describes the difference from the previous version."""

    def __init__(self, view: View, network: Network) -> None:
        self.number = 0
        self.change: NetworkChange | None = None
        """The difference from the table's previous version, or None if the network itself changed and nodes need the
        whole table."""
        self._network = network
        self._members: dict[str, Member] = {}
        self._services: dict[str, ServiceEntry] = {}
        self._node_addrs: tuple[str, ...] = ()
        self._tunnel_ends: tuple[TunnelEnd, ...] = ()
        self._value: NetworkTable | None = None
        self.refresh(view, network, self.tasks(view), stale=True)
        self.number = 0

    def tasks(self, view: View) -> list[str]:
        """Return the ids of the tasks that are in this table, or that are attached to its network and may be added to
        it."""
        ids = {task.id: None for task in view.tasks_of_network(self._network.id)}
        return list({**ids, **dict.fromkeys(self._members)})

    def refresh(self, view: View, network: Network, task_ids: Iterable[str], *, stale: bool) -> bool:
        """Update the table's entries for these tasks from the cluster state. With `stale`, also update the network's
        settings and its services. Returns whether the table changed."""
        members, removed = self._refresh_members(view, task_ids)
        services, removed_services, node_addrs, same = (), (), None, True
        if stale:
            services, removed_services = self._refresh_services(view, network)
            node_addrs = self._refresh_node_addrs(view, network)
            same = _same_network(self._network, network)
            self._network = network
        change = NetworkChange(
            network_id=network.id,
            members=members,
            removed_members=removed,
            services=services,
            removed_services=removed_services,
            node_addrs=node_addrs,
            tunnel_ends=self._refresh_tunnel_ends(view),
        )
        if same and change == NetworkChange(network_id=network.id):
            return False
        self.number += 1
        self.change = change if same else None
        self._value = None
        return True

    def _refresh_members(
        self, view: View, task_ids: Iterable[str]
    ) -> tuple[tuple[Member, ...], tuple[str, ...]]:
        members: list[Member] = []
        removed: list[str] = []
        for task_id in sorted(task_ids):
            task = view.get(Task, task_id)
            member = member_of(view, task, self._network.id) if task is not None else None
            before = self._members.get(task_id)
            if member == before:
                continue
            if member is None:
                del self._members[task_id]
                removed.append(task_id)
            else:
                self._members[task_id] = member
                members.append(member)
        return tuple(members), tuple(removed)

    def _refresh_services(
        self, view: View, network: Network
    ) -> tuple[tuple[ServiceEntry, ...], tuple[str, ...]]:
        before = self._services
        self._services = {entry.service_id: entry for entry in service_entries(view, network)}
        changed = tuple(entry for id, entry in self._services.items() if before.get(id) != entry)
        return changed, tuple(id for id in before if id not in self._services)

    def _refresh_node_addrs(self, view: View, network: Network) -> tuple[str, ...] | None:
        addresses = node_addresses(view) if network.spec.ingress else ()
        if addresses == self._node_addrs:
            return None
        self._node_addrs = addresses
        return addresses

    def _refresh_tunnel_ends(self, view: View) -> tuple[TunnelEnd, ...] | None:
        """Update the table's VXLAN tunnel endpoints. These are the nodes that have tasks on the network; for the
        ingress network they are all nodes, since any node may accept a connection."""
        if not self._network.spec.encrypted:
            return None
        if self._network.spec.ingress:
            nodes = registered_nodes(view)
        else:
            ids = {member.node_id: None for member in self._members.values()}
            nodes = [node for id in ids if (node := view.get(Node, id)) is not None]
        keys = {node.node_addr: node.description.wireguard_key for node in claims.owners(nodes)}
        ends = tuple(
            TunnelEnd(node_addr=addr, key=keys[addr]) for addr in sorted(keys) if addr and keys[addr]
        )
        if ends == self._tunnel_ends:
            return None
        self._tunnel_ends = ends
        return ends

    @property
    def value(self) -> NetworkTable:
        """Return the whole table. It is the same object until the table changes."""
        if self._value is None:
            self._value = NetworkTable(
                network=self._network,
                members=tuple(self._members[id] for id in sorted(self._members)),
                services=tuple(self._services.values()),
                node_addrs=self._node_addrs,
                tunnel_ends=self._tunnel_ends,
            )
        return self._value


def _same_network(one: Network, other: Network) -> bool:
    """Return whether two versions of a network are equal in all fields that an agent uses: the spec, the address pools
    and the VXLAN id."""
    return one.spec == other.spec and one.pools == other.pools and one.vni == other.vni


class _Targets:
    """The tasks to which the routing mesh forwards connections for one service's published ports."""

    def __init__(self) -> None:
        self._targets: dict[str, IngressTarget] = {}
        self._order: list[str] = []

    def update(self, task_id: str, target: IngressTarget | None) -> bool:
        """Set the address at which the routing mesh reaches a task; None removes the task. Returns whether anything
        changed."""
        before = self._targets.get(task_id)
        if target == before:
            return False
        if target is None:
            del self._targets[task_id]
            del self._order[bisect_left(self._order, task_id)]
            return True
        if before is None:
            insort(self._order, task_id)
        self._targets[task_id] = target
        return True

    def all(self) -> tuple[IngressTarget, ...]:
        return tuple(map(self._targets.__getitem__, self._order))


class IngressTable:
    """The ports that are published on the routing mesh, each with the tasks that serve it.

    The table is updated incrementally, and each change increases its version, `number`."""

    def __init__(self, view: View) -> None:
        network = ingress_network(view)
        self.network_id = network.id if network is not None else ""
        self.number = 0
        self.change: tuple[IngressChange, ...] = ()
        self._targets: dict[str, _Targets] = {}
        self._ports: dict[str, tuple[IngressPort, ...]] = {}
        self._value: tuple[IngressPort, ...] | None = None
        for service in view.services():
            if _mesh_ports(service):
                self._update(view, service.id, [task.id for task in view.tasks_of_service(service.id)])

    def refresh(self, view: View, services: Mapping[str, Iterable[str]]) -> bool:
        """Update this table of routing mesh ports from the cluster state, and return whether it changed.

        `services` maps the id of each service to update to the ids of its tasks that may have changed."""
        changed = [id for id, task_ids in sorted(services.items()) if self._update(view, id, task_ids)]
        if not changed:
            return False
        self.number += 1
        self.change = tuple(IngressChange(service_id=id, ports=self._ports.get(id, ())) for id in changed)
        self._value = None
        return True

    def replace(self, other: IngressTable) -> None:
        """Replace this table of routing mesh ports with `other`, which was rebuilt from scratch. If the two differ, a
        version number is skipped, so that nodes are sent the whole table instead of an incremental change."""
        same = other.value == self.value and other.network_id == self.network_id
        number = self.number if same else self.number + 2
        vars(self).update(vars(other))
        self.number = number

    def _update(self, view: View, service_id: str, task_ids: Iterable[str]) -> bool:
        service = view.get(Service, service_id)
        ports = _mesh_ports(service) if service is not None else ()
        if not ports:
            self._targets.pop(service_id, None)
            return self._ports.pop(service_id, None) is not None
        targets = self._targets.get(service_id)
        if targets is None:
            targets = self._targets[service_id] = _Targets()
            task_ids = [task.id for task in view.tasks_of_service(service_id)]
        moved = False
        for task_id in task_ids:
            task = view.get(Task, task_id)
            target = ingress_target(view, task, self.network_id) if task is not None else None
            moved = targets.update(task_id, target) or moved
        known = self._ports.get(service_id, ())
        same = tuple(port for entry in known for port in (entry.port, *entry.more_ports)) == ports
        if same and not moved:
            return False
        backends = targets.all()
        if len(ports) > MAX_SINGLE_PORTS:
            more = known[0].more_ports if same else ports[1:]  # the same tuple is not encoded again
            entries = [IngressPort(service_id=service_id, port=ports[0], more_ports=more, targets=backends)]
        else:
            entries = [IngressPort(service_id=service_id, port=port, targets=backends) for port in ports]
        self._ports[service_id] = tuple(entries)
        return True

    def __bool__(self) -> bool:
        """Return whether there is any ingress port."""
        return bool(self._ports)

    @property
    def value(self) -> tuple[IngressPort, ...]:
        """Return the whole table. It is the same object until the table changes."""
        if self._value is None:
            every = (port for ports in self._ports.values() for port in ports)
            self._value = tuple(sorted(every, key=ingress_order))
        return self._value


def _mesh_ports(service: Service) -> tuple[PortConfig, ...]:
    """Return the service's ports on the routing mesh."""
    ports = service.endpoint.ports if service.endpoint is not None else ()
    return tuple(port for port in ports if port.publish_mode == "ingress" and port.published_port)


class Tables:
    """The network, ingress and proxy tables. Each is built on first use and then kept up to date."""

    def __init__(self, view: View) -> None:
        self.networks: dict[str, MemberTable] = {}
        self.ingress = IngressTable(view)
        self.proxy = ProxyTracker(view)

    def network(self, view: View, network_id: str) -> MemberTable | None:
        table = self.networks.get(network_id)
        if table is None:
            network = view.get(Network, network_id)
            if network is None:
                return None
            table = self.networks[network_id] = MemberTable(view, network)
        return table
