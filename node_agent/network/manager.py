"""Implements the node's side of overlay networking (the `NetworkPort` interface).

It manages nftables rules, the containers' DNS resolvers, and one network namespace that holds all overlay networks
(called the fabric).

Namespaces, links and rules are kernel state, so they survive an agent restart. Each task's node-local address and
host-mode ports are saved in a small file under `records/`.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.interfaces import BindMount, Paths
from node_agent.network import dns, fabric, host_events, namespaces
from node_agent.network.attached_tasks import AttachedTask, AttachedTasks
from node_agent.network.container_files import ContainerFiles
from node_agent.network.dns_handover import StandIn
from node_agent.network.network_planner import NetworkPlanner
from node_agent.network.path_monitor import PathMonitor
from node_agent.network.plan import addresses, interfaces, published_ports, service_names
from node_agent.network.plan.balancing import UnreachableNodes
from node_agent.network.plan.closed import closed_table
from node_agent.network.plan.data_path import NO_PEER_TABLE, plan_data_path
from node_agent.network.plan.managers import ManagerPorts
from node_agent.network.plan.overlay import NetworkPlan
from node_agent.network.plan.probe_network import PROBE_NETWORK, Target, choose_targets, plan_probe_network
from node_agent.network.plan.proxy_ports import Endpoint
from node_agent.network.port_claims import port_in_use
from node_agent.network.port_planner import PortPlanner
from node_agent.network.probe import Peer, ProbeResult, probe
from node_agent.network.relay import Relay
from pyswarm.docker import labels
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import IngressPort, NetworkTable, PathReport, PeerTable, Task
from pyswarm.plumbing.concurrency import Background, within
from pyswarm.specs import PortConfig

_log = logging.getLogger(__name__)

_FLUSH_PAUSE = 0.1
_REPAIR_PAUSE = 1.0


class NetworkManager:
    """Manages one agent's networks, VIPs, DNS names and published ports. Implements `NetworkPort`.

    In the host's network namespace, the agent creates only one link and one nftables table. Their names are derived
    from `prefix`, which consists of letters and digits. Everything else is in the agent's own namespaces, under
    `paths.run`.
    """

    def __init__(
        self,
        paths: Paths,
        *,
        node_id: str,
        data_path_addr: str,
        data_path_port: int = 4789,
        prefix: str = "ps",
        resolv_conf: Path = Path("/etc/resolv.conf"),
        repair_interval: float = 60.0,
    ) -> None:
        """Create the network manager.

        `repair_interval` is the number of seconds between checks of the kernel's state for drift. In addition,
        changes to the machine's firewall and interfaces are watched and handled as they happen. An interval of 0
        disables both the periodic checks and the watching.
        """
        self._paths = paths
        self._directory = paths.run / "network"
        self._attached = AttachedTasks(self._directory / "records")
        self._files = ContainerFiles(paths, resolv_conf)
        self._fabric = fabric.Fabric(
            self._directory, node_id=node_id, addr=data_path_addr, port=data_path_port, prefix=prefix
        )
        self._networks = NetworkPlanner(lambda: self._fabric.node)
        self._ports = PortPlanner(paths, self._networks, self._attached)
        self._dns = dns.DnsServer(self._networks.zones, self._files.host_nameservers)
        self._stand_in = StandIn(paths, resolv_conf, self._dns.clients)
        self._tasks: Mapping[str, Task] = {}
        self._peers: PeerTable | None = None
        self._data_path = NO_PEER_TABLE
        self._probe_network: NetworkPlan | None = None
        self._mtus_outdated = True
        """Whether running tasks may have another MTU than their networks."""
        self._relay = Relay()
        self._changing = asyncio.Lock()
        self._ready: frozenset[str] = frozenset()
        """The networks that exist in the kernel."""
        self._kernel_failures: Mapping[str, str] = {}
        self.wireguard_key = ""
        """This node's WireGuard public key, which it reports to the managers. "" if WireGuard is not installed."""
        self._attaching: dict[str, asyncio.Future[tuple[dns.Sockets, Sequence[BindMount]]]] = {}
        """Attachments in progress in a thread. They continue even if their caller is cancelled."""
        self._closed_tables: dict[str, str] = {}
        """The `closed_table` that each task's namespace has. It is unknown at first for an earlier agent's tasks."""
        self._adopted = False
        self._repair_interval = repair_interval
        self._flushing: asyncio.Task[None] | None = None
        self._repairing: asyncio.Task[None] | None = None
        self._jobs = Background()
        self._broken = asyncio.Event()
        """Set when something is known to need repair."""
        self._monitor = PathMonitor(
            self._fabric, self._jobs, self._broken.set, self._rebalance, self._plain_targets
        )
        self._avoided: UnreachableNodes | None = UnreachableNodes()
        """The nodes that the kernel's load balancing avoids; None if the last change of them failed."""
        self._links_changed = asyncio.Event()
        self._subscriptions: list[socket.socket] = []

    # --------------------------------------------------------------------------------------- life cycle

    async def start(self) -> None:
        """Reopen the network namespace in which a previous agent kept the overlay networks, or create that namespace.

        Running tasks are unaffected until the first call of `apply`, which brings the kernel up to date and removes
        the leftovers of tasks that no longer exist.
        """
        await asyncio.to_thread(self._open)
        self._networks.plan_all()
        if self._repair_interval and self._repairing is None:
            self._repairing = self._jobs.start(self._repair_regularly(), name="repair the network")
            self._watch_host()

    def _watch_host(self) -> None:
        firewall, links = host_events.subscribe_firewall(), host_events.subscribe_links()
        self._subscriptions = [firewall, links]
        self._jobs.start(host_events.watch_firewall(firewall, self._broken.set), name="watch the firewall")
        self._jobs.start(host_events.watch_links(links, self._links_changed.set), name="watch the links")
        self._jobs.start(self._follow_mtu(), name="follow the MTU")

    def _open(self) -> None:
        for directory in (self._paths.run / "netns", self._directory):
            directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._fabric.open()
        self.wireguard_key = self._fabric.tunnel.offered_key()
        self._attached.load()
        self._ports.proxy_ports.load()

    async def renew_wireguard_key(self, now: float, lifetime: float) -> bool:
        """Generate a new WireGuard key if the current one is older than `lifetime` seconds.

        Returns whether the public key (`wireguard_key`) has changed and must be reported to the managers. Installing or
        removing WireGuard also changes it, because it is "" without WireGuard. The previous key stays in use until the
        managers have distributed the new one.
        """
        before = self.wireguard_key
        self.wireguard_key = await asyncio.to_thread(self._fabric.tunnel.offered_key, now - lifetime)
        return self.wireguard_key != before

    def machine_subnets(self) -> tuple[str, ...]:
        """Return the subnets that this machine is connected to, so that the managers can avoid them."""
        return self._fabric.machine_subnets()

    def active_firewall(self) -> str:
        """Return `NodeDescription.firewall`."""
        return self._fabric.active_firewall()

    def link_mtu(self) -> int:
        """Return the MTU of the interface that carries overlay traffic."""
        return self._fabric.node.underlay_mtu

    def path_reports(self) -> AsyncIterator[PathReport]:
        """Yield the state of this node's paths, at once and then after each change."""
        return self._monitor.reports()

    def host_address(self) -> str:
        return self._fabric.node.host_address

    async def stop(self, *, remove: bool) -> None:
        """Leave DNS to a stand-in, or with `remove`, delete all of this agent's namespaces, links and rules."""
        if remove:
            await self._stand_in.remove()
        else:
            await self._stand_in.start()
        await self._dns.close()
        await self._relay.close()
        self._flushing = self._repairing = None
        await self._jobs.end()
        while self._subscriptions:
            self._subscriptions.pop().close()
        async with self._changing:
            self._ports.release()
            if remove:
                for task_id in await self.known():
                    self._attached.forget(task_id)
                await asyncio.to_thread(self._remove)
            else:
                await asyncio.to_thread(self._fabric.close)
            self._adopted = False

    def _remove(self) -> None:
        for task_id in self._known():
            namespaces.drop(self._paths.netns(task_id))
        self._attached.remove()
        self._ports.proxy_ports.assign(())
        self._fabric.remove()
        with contextlib.suppress(OSError):
            (self._paths.run / "netns").rmdir()

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have a network namespace on this node."""
        return await asyncio.to_thread(self._known)

    def _known(self) -> list[str]:
        with contextlib.suppress(FileNotFoundError):
            return sorted(path.name for path in (self._paths.run / "netns").iterdir())
        return []

    # ------------------------------------------------------------------------------------------- tables

    async def apply(
        self,
        networks: Mapping[str, NetworkTable],
        ingress: Sequence[IngressPort],
        tasks: Mapping[str, Task],
        peers: PeerTable | None = None,
    ) -> None:
        """Update the kernel and the tasks' DNS resolvers to match the managers' network data, changing only what
        differs.

        The arguments are the complete state, not a delta: the table (tasks, VIPs and DNS names) of each network, the
        routing mesh's ports, this node's tasks, and the peer table, if the node has received one.

        The first call after `start` also resumes DNS for the tasks that a previous agent attached, and removes the
        network namespaces of tasks that are not in `tasks`.
        """
        async with self._changing:
            self._tasks = tasks
            self._dns.reserve_names(tasks.values())
            self._apply_peers(peers)
            self._networks.update(networks, tuple(ingress), self._attached_networks())
            if not self._adopted:
                await self._adopt(tasks)
                self._mtus_outdated = True
            for task in tasks.values():
                await self._follow_closure(task)
            await self._change()
            if self._mtus_outdated:
                await self._set_task_mtus()
            if not self._kernel_failures:
                self._monitor.publish(self._data_path.serial)
        await self._rebalance()

    def _plain_targets(self) -> Mapping[str, Target]:
        if PROBE_NETWORK not in self._ready:
            return {}
        accepts_clients = bool(self._networks.ingress or self._ports.proxy_ports.ports)
        return choose_targets(
            self._data_path, self._networks.tables.values(), accepts_clients=accepts_clients
        )

    def _unreachable(self) -> UnreachableNodes:
        return UnreachableNodes.of(self._fabric.tunnel.unreachable, self._data_path.encrypted)

    async def _rebalance(self) -> None:
        """Make VIPs and published ports follow the state of the tunnel's paths."""
        if self._unreachable() == self._avoided:
            return
        async with self._changing:
            unreachable, self._avoided = self._unreachable(), None
            self._networks.avoid(unreachable)
            await self._change()
            self._avoided = unreachable

    def _apply_peers(self, peers: PeerTable | None) -> None:
        if peers is self._peers or peers == self._peers:
            return
        before = self._fabric.node
        self._peers, self._data_path = peers, plan_data_path(peers, before)
        self._fabric.node = replace(
            before, addr=self._data_path.node_addr or before.local_addr, shared_mtu=self._data_path.shared_mtu
        )
        self._probe_network = plan_probe_network(self._data_path, self._fabric.node)
        if self._fabric.node != before:
            self._plan_again()

    def _plan_again(self) -> None:
        """Plan all networks again, after the node's key or an MTU has changed."""
        self._networks.plan_all()
        self._mtus_outdated = True

    def _attached_networks(self) -> set[str]:
        return {network_id for client in self._dns.clients() for network_id in client.networks}

    async def open_to_proxy(self, endpoints: Collection[Endpoint]) -> Mapping[Endpoint, Endpoint]:
        """Let this node's HTTP proxy reach these task endpoints (address and port on the ingress network), and no
        others.

        Returns, for each endpoint, the local address and port that the proxy must connect to. These stay the same for
        as long as later calls still include the endpoint.
        """
        async with self._changing:
            if endpoints or self._ports.proxy_ports.ports:
                self._ports.proxy_ports.assign(endpoints)
                await self._change()
            address = self._fabric.node.proxy_address
            return {endpoint: (address, port) for endpoint, port in self._ports.proxy_ports.ports.items()}

    async def guard(self, managers: ManagerPorts) -> None:
        """Prevent containers from connecting to the managers' addresses and ports in `managers`. Each call replaces the
        list from the previous call."""
        async with self._changing:
            self._ports.managers = managers
            if self._adopted:  # otherwise the rule is applied together with the first network tables
                await self._change()

    async def _change(self) -> None:
        """Apply the current plans to the kernel. The caller holds `_changing`."""
        ports = await self._ports.plan(self._tasks.values(), self._fabric.node)
        plans = {
            network_id: p for network_id, p in self._networks.plans.items() if network_id and p.lan is None
        }
        if self._probe_network is not None and any(plan.vni for plan in plans.values()):
            plans[PROBE_NETWORK] = self._probe_network
        if self._fabric.matches(plans, ports, self._data_path):
            if self._relay.any_blocked:
                await self._relay.serve(ports.relayed)
            self._monitor.watch()  # a task's health may have changed, and with it the nodes to probe
            return  # most updates change only tasks and names, so avoid the cost of a thread
        failed = await asyncio.to_thread(
            self._fabric.change, plans, ports, self._task_veths(), self._data_path
        )
        for network_id, reason in failed.items():
            if self._kernel_failures.get(network_id) != reason:
                _log.error("network %s cannot be created on this node: %s", network_id, reason)
        self._kernel_failures = failed
        self._ready = frozenset(plans) - frozenset(failed)
        await self._relay.serve(ports.relayed)
        if self._fabric.has_stale and (self._flushing is None or self._flushing.done()):
            self._flushing = self._jobs.start(self._flush(), name="remove stale connections")
        self._monitor.watch()

    async def use_port(self, port: int) -> None:
        """Switch overlay traffic to another UDP port after the cluster's data path port has changed."""
        await asyncio.to_thread(self._fabric.use_port, port)
        self._broken.set()

    def _task_veths(self) -> Mapping[str, int]:
        """Map the name of each task's veth interface to the interface index of the bridge that it belongs to.

        The names are those of the veth ends in the namespace that holds the overlay networks.
        """
        return {
            addresses.veth_name(client.task_id, position): self._networks.plans[network_id].index
            for client in self._dns.clients()
            for position, network_id in enumerate(client.networks or ("",))
            if network_id in self._networks.plans and self._networks.plans[network_id].lan is None
        }

    async def _flush(self) -> None:
        """Delete the conntrack entries that network changes have made stale.

        The first deletion is immediate. If more entries become stale, it is repeated, at most once every 100 ms.
        """
        while self._fabric.has_stale:
            try:
                await asyncio.to_thread(self._fabric.flush)
            except PyswarmError as exc:
                _log.warning("cannot remove the conntrack entries of stopped tasks: %s", exc)
            await asyncio.sleep(_FLUSH_PAUSE)

    async def _adopt(self, tasks: Mapping[str, Task]) -> None:
        """After an agent restart, resume the DNS resolvers of existing tasks, and remove the network namespaces of
        tasks that are gone.

        The previous agent may still be exiting and have a task's DNS socket bound. That task's resolver is then retried
        with the next network update from the managers.
        """
        for task_id, sockets in (await self._stand_in.take_over()).items():
            task = tasks.get(task_id)
            if task is None or not namespaces.is_mounted(self._paths.netns(task_id)):
                sockets.close()
            else:
                self._serve(task, sockets, forwards=interfaces.reaches_outside(task, self._networks.tables))
        complete = True
        for task_id in await self.known():
            if self._dns.client(task_id) is not None or task_id in self._attaching:
                continue
            task = tasks.get(task_id)
            if task is None or not namespaces.is_mounted(self._paths.netns(task_id)):
                self._attached.forget(task_id)
                await asyncio.to_thread(namespaces.drop, self._paths.netns(task_id))
                continue
            try:
                sockets = await asyncio.to_thread(self._fabric.tasks.adopt, self._paths.netns(task_id))
            except OSError as exc:
                _log.warning("task %s: cannot start its DNS resolver yet: %s", task_id, exc)
                complete = False
                continue
            self._serve(task, sockets, forwards=interfaces.reaches_outside(task, self._networks.tables))
        for task_id in sorted(self._attached.tasks):
            if task_id not in tasks:
                self._attached.forget(task_id)
        await self._stand_in.update()
        for task in tasks.values():  # the previous agent may not have filtered them
            if self._dns.client(task.id) is not None:
                await self._filter_lan(task)
        self._adopted = complete

    async def _follow_closure(self, task: Task) -> None:
        """Close or open an attached task's namespace and resolver. The caller holds `_changing`."""
        client, table = self._dns.client(task.id), closed_table(task, self._networks.tables)
        if client is None or self._closed_tables.get(task.id) == table:
            return
        forwards = interfaces.reaches_outside(task, self._networks.tables)
        if (upstream := _upstream(task, forwards=forwards)) != client.upstream:
            client.upstream = upstream
            await self._stand_in.update()
        try:
            await asyncio.to_thread(self._fabric.tasks.write_closed_table, self._paths.netns(task.id), table)
        except OSError, PyswarmError:
            if self._dns.client(task.id) is not None:  # otherwise it was detached meanwhile
                raise
        else:
            self._closed_tables[task.id] = table

    async def _filter_lan(self, task: Task) -> None:
        if interfaces.needs_lan_filter(task, self._networks.tables):
            await asyncio.to_thread(self._fabric.tasks.filter_lan, self._paths.netns(task.id))

    async def probe(self, number: int, peers: Sequence[Peer], seconds: float) -> Mapping[int, ProbeResult]:
        """Test for `seconds` whether VXLAN packets reach the nodes in `peers`, which must run the same test at the same
        time.

        Each node in the test has a number, and `number` is this node's. Returns the result for each peer, by its
        number.
        """
        endpoint = self._fabric.probe_endpoint(number)
        if (plain := self._data_path.plain) is not None:
            peers = [peer for peer in peers if peer.address in plain.values()]
        return await asyncio.to_thread(probe, self._directory / "probe", endpoint, peers, seconds)

    async def repair(self) -> Sequence[str]:
        """Read the kernel's state, correct drift (links, entries, rules), and return what was corrected. This runs
        automatically every `repair_interval` and takes about 10 ms."""
        async with self._changing:
            if self._networks.assigned and not self._adopted:
                await self._adopt(self._tasks)
            await self._stand_in.repair()
            self._broken.clear()
            fixed = await asyncio.to_thread(self._fabric.repair, self._task_veths())
            self._monitor.watch()
            return [*fixed, *await self._set_task_mtus()]

    async def _repair_regularly(self) -> None:
        while True:
            if await within(self._repair_interval, self._broken.wait()):
                await asyncio.sleep(_REPAIR_PAUSE)
            try:
                await self._claim_freed()
                for repair in await self.repair():
                    _log.warning("corrected drift in the network configuration: %s", repair)
            except (PyswarmError, OSError) as exc:
                _log.warning("could not check the network configuration for drift: %s", exc)

    async def _follow_mtu(self) -> None:
        """Adjust the MTU of the networks and running tasks whenever the MTU of the machine's interface changes."""
        outdated = False
        while True:
            await self._links_changed.wait()
            await asyncio.sleep(_REPAIR_PAUSE)
            self._links_changed.clear()
            try:
                async with self._changing:
                    outdated = await asyncio.to_thread(self._fabric.refresh_mtu) or outdated
                    if outdated:
                        await self._apply_mtu()
                        outdated = False
            except (PyswarmError, OSError) as exc:
                _log.warning(
                    "could not adapt the networks to the MTU of the node's interface, will retry: %s", exc
                )
                self._links_changed.set()
                await asyncio.sleep(self._repair_interval)

    async def _apply_mtu(self) -> None:
        """Plan all networks again for the current MTU. The caller holds `_changing`."""
        _log.info("the MTU of this node's network interface is now %d", self._fabric.node.underlay_mtu)
        self._plan_again()
        if self._adopted:  # otherwise the plans are applied together with the first network tables
            await self._change()
            await self._set_task_mtus()

    async def _set_task_mtus(self) -> Sequence[str]:
        by_bridge = {plan.index: plan.mtu for plan in self._networks.plans.values() if plan.lan is None}
        mtus = {name: by_bridge[bridge] for name, bridge in self._task_veths().items()}
        tasks = [self._paths.netns(client.task_id) for client in self._dns.clients()]
        changed = await asyncio.to_thread(self._fabric.tasks.set_mtus, mtus, tasks)
        self._mtus_outdated = False
        return changed

    async def _claim_freed(self) -> None:
        """Retry opening the published ports that were in use by other programs on this node, in case they are
        free now."""
        if self._ports.claims.any_taken or self._relay.any_blocked:
            async with self._changing:
                await self._change()

    # -------------------------------------------------------------------------------------------- tasks

    async def attach(self, task: Task) -> Sequence[BindMount]:
        """Create the task's network namespace, and return the mounts for its hosts, hostname and resolv.conf."""
        if task.spec.container.network_mode == "host":
            return await asyncio.to_thread(self._write_files, task, interfaces.TaskPlan())
        record = self._attached.tasks.get(task.id) or AttachedTask()
        if not task.networks and task.spec.container.network_mode != "none" and not record.local_address:
            record.local_address = addresses.local_address(
                r.local_address for r in self._attached.tasks.values()
            )
            self._attached.save(task.id, record)
        await self._networks_ready(task)
        wanted = interfaces.plan_task(task, self._networks.tables, self._networks.plans, record.local_address)
        planned_for = self._fabric.node
        job = asyncio.get_running_loop().run_in_executor(None, self._attach, task, wanted)
        self._attaching[task.id] = job
        try:
            sockets, mounts = await asyncio.shield(job)
        except asyncio.CancelledError:
            job.add_done_callback(_close_unused)
            raise
        finally:
            if job.done():
                self._attaching.pop(task.id, None)
        if self._dns.client(task.id) is None:
            self._closed_tables[task.id] = ""
        self._serve(task, sockets, forwards=wanted.forwards_dns)
        self._stand_in.mark_outdated()
        if self._tasks.get(task.id, task).closure:  # `task` may predate an `apply`
            async with self._changing:
                await self._follow_closure(self._tasks.get(task.id, task))
        if self._fabric.node != planned_for:
            async with self._changing:
                await self._set_task_mtus()
        if task.spec.container.cloud_metadata:
            async with self._changing:
                self._tasks = {task.id: task, **self._tasks}  # `apply` may not have listed it yet
                await self._change()
        return mounts

    async def persist_resolvers(self) -> None:
        """Make the resolvers of all attached tasks outlive this agent."""
        await self._stand_in.catch_up()

    async def _networks_ready(self, task: Task) -> None:
        """Wait until the task's networks exist on this node, if a network update that is in progress is still
        creating them.

        Raises Unavailable with the reason if one of the networks cannot be created.
        """
        missing = [a.network_id for a in task.networks if a.network_id not in self._ready]
        if missing:
            async with self._changing:
                pass
        for network_id in missing:
            reason = self._networks.failures.get(network_id) or self._kernel_failures.get(network_id)
            if reason:
                table = self._networks.tables.get(network_id)
                name = table.network.spec.name if table is not None else network_id
                raise Unavailable(f"network {name} cannot be created on this node: {reason}")

    def _attach(self, task: Task, wanted: interfaces.TaskPlan) -> tuple[dns.Sockets, Sequence[BindMount]]:
        client = self._dns.client(task.id)
        if client is not None and client.udp is not None and client.tcp is not None:
            sockets = dns.Sockets(client.udp.dup(), client.tcp.dup())
        else:
            sockets = self._fabric.tasks.attach(task.id, self._paths.netns(task.id), wanted)
        try:
            return sockets, self._write_files(task, wanted)
        except BaseException:
            sockets.close()
            raise

    def _serve(self, task: Task, sockets: dns.Sockets, *, forwards: bool) -> None:
        self._dns.serve(
            dns.Client(
                task_id=task.id,
                networks=self._interface_order(task),
                search=service_names.by_priority(task),
                links=_links(task),
                stack=labels.project_of(task),
                reserved_names=self._tasks.get(task.id, task).reserved_names,  # `task` may predate an `apply`
                upstream=_upstream(self._tasks.get(task.id, task), forwards=forwards),
                netns=self._paths.netns(task.id),
                udp=sockets.udp,
                tcp=sockets.tcp,
            )
        )

    def _interface_order(self, task: Task) -> tuple[str, ...]:
        record = self._attached.tasks.get(task.id)
        return (
            record.places
            if record and record.places
            else tuple(attachment.network_id for attachment in task.networks)
        )

    async def reconnect(self, task: Task) -> None:
        """Update a running task's network interfaces to match `task.networks`. Interfaces on networks that have not
        changed are left alone."""
        client = self._dns.client(task.id)
        if client is None:
            return
        networks = [attachment.network_id for attachment in task.networks]
        order = interfaces.interface_order(client.networks, networks)
        if order == client.networks:
            return
        await self._networks_ready(task)
        record = self._attached.tasks.get(task.id) or AttachedTask()
        wanted = (
            interfaces.plan_task(task, self._networks.tables, self._networks.plans)
            if networks
            else interfaces.TaskPlan(forwards_dns=False)
        )
        links = interfaces.links(task, wanted, order)
        gone = [n for n, id in enumerate(client.networks) if id != interfaces.NOWHERE and order[n] != id]
        new = {n: link for n, link in links.items() if order[n] not in client.networks}
        netns = self._paths.netns(task.id)
        await self._filter_lan(task)
        await asyncio.to_thread(self._fabric.tasks.reconnect, task.id, netns, gone, new, list(links.values()))
        client.networks, record.places, client.links = order, order, _links(task)
        client.search = service_names.by_priority(task)
        client.cache.clear()
        client.upstream = _upstream(task, forwards=wanted.forwards_dns)
        if record.ports and networks:
            record.address = published_ports.published_address(
                task, self._networks.tables, record.local_address
            )
        self._attached.save(task.id, record)
        await self._stand_in.update()
        await asyncio.to_thread(self._write_files, task, wanted)
        async with self._changing:
            await self._change()

    async def detach(self, task_id: str) -> None:
        """Remove the task's namespace, which also removes its links, and close its ports."""
        job = self._attaching.pop(task_id, None)
        if job is not None:
            await asyncio.wait([job])
        if self._dns.client(task_id) is not None:
            self._dns.drop(task_id)
            await self._stand_in.update()  # its copies of the sockets would keep the namespace alive
        record = self._attached.tasks.get(task_id)
        self._attached.forget(task_id)
        self._closed_tables.pop(task_id, None)
        await asyncio.to_thread(self._drop, task_id)
        if self._networks.drop_unused(self._attached_networks()) or (record is not None and record.ports):
            async with self._changing:
                await self._change()

    def _drop(self, task_id: str) -> None:
        namespaces.drop(self._paths.netns(task_id))
        self._files.remove(task_id)

    def _write_files(self, task: Task, wanted: interfaces.TaskPlan) -> Sequence[BindMount]:
        return self._files.write(task, wanted, self.host_address())

    # ------------------------------------------------------------------------------------ published ports

    async def publish(self, task: Task) -> Sequence[PortConfig]:
        """Open the task's host-mode published ports, and return them with the port numbers that were assigned.

        Raises Conflict if another program on this node occupies a port that the task publishes, in host mode or ingress
        mode.
        """
        await self._refuse_taken(port for port in task.endpoint.ports if port.publish_mode == "ingress")
        wanted = [port for port in task.endpoint.ports if port.publish_mode == "host"]
        if not wanted or task.spec.container.network_mode in ("host", "none"):
            return tuple(wanted)
        async with self._changing:
            record = self._attached.tasks.get(task.id) or AttachedTask()
            if not record.ports:
                record.address = published_ports.published_address(
                    task, self._networks.tables, record.local_address
                )
                record.ports = await self._ports.reserve(task.id, wanted, self._tasks)
                self._attached.save(task.id, record)
            await self._change()
            return record.ports

    async def _refuse_taken(self, ports: Iterable[PortConfig]) -> None:
        taken = [port for port in ports if self._ports.claims.taken(port)]
        if not taken:
            return
        await self._claim_freed()
        for port in taken:
            if self._ports.claims.taken(port):
                raise await asyncio.to_thread(port_in_use, port)


def _upstream(task: Task, *, forwards: bool) -> tuple[str, ...]:
    """The host's resolver is asked from outside the task's namespace, so a closed task must not get it."""
    return dns.upstream(task.spec.container.dns_nameservers, forwards=forwards and task.closure is None)


def _links(task: Task) -> Mapping[str, str]:
    """Map each alias in the task's Compose `links` to the name that it stands for.

    For example, `db:database` makes `database` an alias of `db`. The alias resolves only in this task's container.
    """
    pairs = [link.lower().partition(":") for link in task.spec.container.links]
    return {alias: name for name, _, alias in pairs}


def _close_unused(job: asyncio.Future[tuple[dns.Sockets, Sequence[BindMount]]]) -> None:
    """Close the resolver sockets of a task whose network setup finished after its caller was cancelled."""
    if not job.cancelled() and job.exception() is None:
        job.result()[0].close()
