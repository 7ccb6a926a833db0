"""Reserves this node's published ports, and keeps the plan of their nftables rules up to date."""

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from node_agent.interfaces import Paths
from node_agent.network.attached_tasks import AttachedTasks
from node_agent.network.listening import ListeningPorts
from node_agent.network.network_planner import NetworkPlanner
from node_agent.network.plan import addresses, cloud_metadata, published_ports
from node_agent.network.plan.managers import ManagerPorts, block_manager_ports
from node_agent.network.plan.proxy_ports import (
    Endpoint,
    find_near_proxies,
    with_near_proxies,
    with_proxy_ports,
)
from node_agent.network.port_claims import PortClaims
from node_agent.network.proxy_ports import ProxyPorts
from pyswarm.objects import IngressPort, Task, single_ports
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.specs import PortConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class _PortInputs:
    """Everything that the plan for published ports depends on."""

    ingress: Sequence[IngressPort]
    host_mode: Sequence[tuple[str, str, Sequence[PortConfig]]]
    """The id, address and host-mode ports of local tasks."""
    node: addresses.Node
    answers: Mapping[str, str]
    outgoing: Sequence[str]
    lan_clients: Sequence[str]
    near_proxies: Sequence[str]
    open6: Sequence[published_ports.Server]
    managers: ManagerPorts
    metadata_exceptions: Sequence[str]
    proxied: Mapping[Endpoint, int]
    reachable: Collection[str]
    """The addresses in `proxied` (the HTTP proxy's backends) whose tasks still exist and are not on a node
    that is down.
    """


class PortPlanner:
    """Plans the published ports, the HTTP proxy's ports and what tasks may not reach. Calls must not overlap."""

    def __init__(self, paths: Paths, networks: NetworkPlanner, attached: AttachedTasks) -> None:
        self.claims = PortClaims()
        self.managers = ManagerPorts()
        self.proxy_ports = ProxyPorts(paths.run / "network" / "proxy-ports.json")
        self._networks = networks
        self._attached = attached
        self._listening = ListeningPorts(paths)
        self._cached: tuple[_PortInputs, published_ports.PortPlan] | None = None

    async def plan(self, tasks: Collection[Task], node: addresses.Node) -> published_ports.PortPlan:
        """Plan the nftables rules for the ingress (routing mesh) ports and this node's host-mode ports.

        An ingress port that another program uses on this node is skipped, because the rules would divert that
        program's connections.
        """
        tables = self._networks.tables
        host_mode_tasks = [
            (id, task.address, task.ports) for id, task in sorted(self._attached.tasks.items()) if task.ports
        ]
        servers = published_ports.servers6(tasks, tables, {id: address for id, address, _ in host_mode_tasks})
        mesh = [self._networks.plans[id] for id, table in tables.items() if table.network.spec.ingress]
        inputs = _PortInputs(
            ingress=self._networks.balanced_ingress(),
            host_mode=host_mode_tasks,
            node=node,
            answers=published_ports.answer_addresses(tasks, tables),
            outgoing=published_ports.outgoing_addresses(tasks, tables),
            lan_clients=[key for task in tasks for key in published_ports.find_lan_clients(task, tables)],
            near_proxies=list(find_near_proxies(tasks, tables)),
            open6=await asyncio.to_thread(self._listening.at_ipv6, servers) if servers else (),
            managers=self.managers,
            metadata_exceptions=tuple(self._metadata_exceptions(tasks)),
            proxied=self.proxy_ports.ports,
            reachable={
                address for plan in mesh for address, _ in self.proxy_ports.ports if address in plan.reachable
            },
        )
        if self._cached is None or self._cached[0] != inputs or not self.claims.complete:
            self._cached = None
            self._cached = inputs, await unbroken(asyncio.to_thread(self._claim_and_plan, inputs))
        return self._cached[1]

    def _metadata_exceptions(self, tasks: Collection[Task]) -> Iterator[str]:
        for task in tasks:
            if task.spec.container.cloud_metadata:
                record = self._attached.tasks.get(task.id)
                yield from cloud_metadata.exception_rules(task, record.local_address if record else "")

    def _claim_and_plan(self, inputs: _PortInputs) -> published_ports.PortPlan:
        """Reserve the published ports on this node, and compute their nftables rules.

        This can block for up to a second if there are tens of thousands of ports.
        """
        published = [
            published_ports.Published(task_id=task_id, port=port, address=address)
            for task_id, address, ports in inputs.host_mode
            for port in ports
        ]
        ingress = inputs.ingress
        wanted = [
            port for entry in ingress for port in (entry.port, *entry.more_ports) if port.published_port
        ]
        self.claims.hold([*wanted, *(entry.port for entry in published)])
        if self.claims.any_taken:
            ingress = [entry for entry in single_ports(ingress) if not self.claims.taken(entry.port)]
        ports = published_ports.plan_ports(
            ingress, published, inputs.node, inputs.answers, inputs.outgoing, inputs.open6, inputs.lan_clients
        )
        ports = with_proxy_ports(ports, inputs.proxied, inputs.node, inputs.answers, inputs.reachable)
        ports = with_near_proxies(ports, inputs.near_proxies)
        ports = replace(ports, metadata_exceptions=inputs.metadata_exceptions)
        return block_manager_ports(ports, inputs.managers)

    async def reserve(
        self, task_id: str, wanted: Sequence[PortConfig], tasks: Mapping[str, Task]
    ) -> tuple[PortConfig, ...]:
        """Reserve a task's host-mode ports, and return them with their assigned numbers."""
        self._cached = None  # the next plan releases the ports if this is cancelled
        others = dict(self._attached.tasks), self._networks.ingress, tasks
        return await unbroken(asyncio.to_thread(self.claims.reserve, task_id, wanted, *others))

    def release(self) -> None:
        self.claims.release()
        self._cached = None
