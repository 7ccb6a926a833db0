"""Keeps the plan and the DNS zone of each of this node's networks up to date with the managers' tables."""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence

from node_agent.network.plan import addresses, overlay, service_names
from node_agent.network.plan.balancing import UnreachableNodes, prefer_reachable_targets
from pyswarm.errors import PyswarmError
from pyswarm.objects import IngressPort, NetworkTable

_log = logging.getLogger(__name__)


class NetworkPlanner:
    """Holds the tables and what is computed from them, by network id. It does not touch the kernel."""

    def __init__(self, node: Callable[[], addresses.Node]) -> None:
        """`node` returns this node's current addresses and MTUs."""
        self.tables: dict[str, NetworkTable] = {}
        self.plans: dict[str, overlay.NetworkPlan] = {}
        """Includes the bridge for tasks without networks, whose id is empty."""
        self.zones: dict[str, service_names.Zone] = {}
        self.failures: dict[str, str] = {}
        self.ingress: tuple[IngressPort, ...] = ()
        self.assigned: frozenset[str] = frozenset()
        """The networks of the last `update`. Other networks are kept only while a task is still attached to them."""
        self._node = node
        self._unreachable = UnreachableNodes()
        self._gone: dict[str, tuple[str, ...]] = {}
        """The addresses of recently removed tasks."""
        self._without_wireguard: dict[str, Sequence[str]] = {}
        """By network name: the nodes that it cannot reach, kept so that the warning is logged once."""

    def plan_all(self) -> None:
        """Plan all networks, including those whose tables have not changed."""
        self.plans[""] = overlay.local_plan(self._node())
        for network_id, table in list(self.tables.items()):
            self._plan(network_id, table)

    def update(
        self, networks: Mapping[str, NetworkTable], ingress: tuple[IngressPort, ...], in_use: Collection[str]
    ) -> None:
        """Recompute the desired kernel state of each network whose data from the managers (tasks, VIPs and DNS names)
        has changed.

        A network that is missing from `networks` is dropped, unless it is `in_use` by a task on this node.
        """
        ingress_changed = ingress != self.ingress
        self.ingress = ingress
        self.assigned = frozenset(networks)
        self.drop_unused(in_use)
        for network_id, table in sorted(networks.items()):
            known = self.tables.get(network_id)
            same = known is table or known == table
            if same and not (ingress_changed and table.network.spec.ingress):
                continue
            self._plan(network_id, table)

    def avoid(self, unreachable: UnreachableNodes) -> None:
        """Balance new connections away from these nodes, and no others."""
        before, self._unreachable = self._unreachable, unreachable
        for network_id, table in list(self.tables.items()):
            changed = before.on(table.network) ^ unreachable.on(table.network)
            if any(member.node_addr in changed for member in table.members):
                self._plan(network_id, table)

    def balanced_ingress(self) -> Sequence[IngressPort]:
        """Return the routing mesh's ports, with only the targets that get new connections."""
        for table in self.tables.values():
            if table.network.spec.ingress:
                return prefer_reachable_targets(self.ingress, self._unreachable.on(table.network))
        return self.ingress

    def _plan(self, network_id: str, table: NetworkTable) -> None:
        """Compute one network's desired kernel state and DNS zone from `table`, the managers' list of its tasks, VIPs
        and DNS names.

        A failure is recorded instead of raised, so that other networks are not affected.
        """
        try:
            gone = overlay.gone_addresses(self.tables.get(network_id), table, self._gone.get(network_id, ()))
            unreachable = self._unreachable.on(table.network)
            self.plans[network_id] = overlay.plan_network(
                table, self._node(), self.ingress, gone, unreachable
            )
            self._gone[network_id] = gone
            self.zones[network_id] = service_names.zone(table)
            self.tables[network_id] = table
            self.failures.pop(network_id, None)
            self._warn_without_wireguard(table)
        except (PyswarmError, ValueError) as exc:
            if self.failures.get(network_id) != str(exc):
                _log.error("network %s cannot be created on this node: %s", network_id, exc)
            self.failures[network_id] = str(exc)

    def _warn_without_wireguard(self, table: NetworkTable) -> None:
        name, nodes = table.network.spec.name, overlay.unreachable_peers(table, self._node())
        known = self._without_wireguard.pop(name, ())
        if not nodes:
            return
        self._without_wireguard[name] = nodes
        if nodes != known:
            _log.warning(
                "network %s is encrypted, and these nodes have no WireGuard: %s. No traffic is sent to "
                "their tasks; install wireguard-tools on them, and wireguard-go if their kernel has no "
                "WireGuard",
                name,
                ", ".join(nodes),
            )

    def drop_unused(self, in_use: Collection[str]) -> bool:
        """Drop the networks that are no longer assigned and have no local task attached. Returns whether there were
        any."""
        unused = [key for key in sorted(self.tables) if key not in self.assigned and key not in in_use]
        for network_id in unused:
            for mapping in (self.tables, self.plans, self.zones, self._gone):
                mapping.pop(network_id, None)
        return bool(unused)
