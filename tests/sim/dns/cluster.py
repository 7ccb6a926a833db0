"""A cluster: simulated machines, and leaders that run the real control loop, reconciler, worker and prober."""

import asyncio
import math
import random
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Literal

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import State
from manager.domains.dns_records.probes import AddressProber
from manager.domains.dns_records.provider import Account
from manager.domains.dns_records.reconciler import DnsReconciler
from manager.domains.dns_records.worker import DnsWorker
from manager.migrations import migrate
from manager.store import Deposed, Fence, Put
from pyswarm.errors import Unavailable
from pyswarm.objects import (
    Cluster,
    DnsName,
    Node,
    NodeAddresses,
    NodeState,
    NodeStatus,
    Object,
    ProxyReport,
    RouteTraffic,
    Secret,
    Service,
)
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import ClusterSpec, DnsSettings, NodeSpec, Route, SecretSpec, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.memory_store import MemoryServer, MemoryStore
from tests.sim.clock import VirtualClock
from tests.unit.manager.migrations.stores import UNSEALED

ZONE, TOKEN = "example.com", b"auth_token=s3cr3t-t0k3n"
HOSTS = (ZONE, f"shop.{ZONE}", f"*.apps.{ZONE}")
SETTINGS = DnsSettings(provider="memory", secret="dns", zones=(ZONE,), ttl=5)
HEARTBEAT = 4.0
"""Seconds between the agents' reports, which is also how long the leader may take to notice a dead node."""


def now() -> float:
    return asyncio.get_running_loop().time()


def _sealed(data: bytes) -> bytes:
    return data[::-1]


@dataclass
class Machine:
    id: str
    addresses: tuple[str, ...]
    labelled: bool
    """Whether a label has its addresses, so that they are not probed."""
    state: Literal["up", "dead", "proxy failed", "firewalled"] = "up"
    drained: bool = False

    @property
    def good(self) -> bool:
        """Return whether its addresses belong in the records, as far as a leader can know."""
        return not self.drained and (self.state == "up" or (self.state == "firewalled" and self.labelled))

    def node(self) -> Node:
        labels = {"pyswarm.dns": ",".join(self.addresses)} if self.labelled else {}
        state = NodeState.DOWN if self.state == "dead" else NodeState.READY
        return Node(
            id=self.id,
            spec=NodeSpec(labels=labels, availability="drain" if self.drained else "active"),
            status=NodeStatus(state=state, addr=self.addresses[0]),
            addresses=NodeAddresses(local=self.addresses),
        )


@dataclass(eq=False)
class SimCluster:
    name: str
    series: str
    rng: random.Random
    group: asyncio.TaskGroup
    connect: Callable[[Term, Account], AbstractAsyncContextManager[Any]]
    machines: list[Machine] = field(default_factory=list)
    hosts: set[str] = field(default_factory=set)
    """The domains that its users have deployed."""
    reported_lost: set[str] = field(default_factory=set)
    take_overs: set[str] = field(default_factory=set)
    """The requests that have not reached a leader yet."""
    stored_since: dict[str, float] = field(default_factory=dict)
    server: MemoryServer = field(default_factory=MemoryServer)
    terms: list[Term] = field(default_factory=list)

    def start(self, backup: tuple[Object, ...] = ()) -> None:
        objects = backup or (
            Cluster(id=self.series, spec=ClusterSpec(dns=SETTINGS)),
            Secret(id="dns", spec=SecretSpec(name="dns", data=_sealed(TOKEN))),
        )
        for obj in objects:
            restored = replace(obj, backup_series=self.series) if isinstance(obj, Cluster) else obj
            self.server.apply([Put(replace(restored, meta=replace(obj.meta, version=0)))], None)
        self.elect()

    def elect(self) -> None:
        """Start a new leader. The previous one is not told."""
        if self.terms:
            self.terms[-1].deposed_at = now()
        candidate = self.server.enlist("leader", 1.0)
        self.terms.append(Term(self, len(self.terms), Fence(candidate.key, candidate.created)))

    def names(self) -> tuple[DnsName, ...]:
        return tuple(obj for obj in self.server.read(None).objects if isinstance(obj, DnsName))

    def serves(self, host: str) -> bool:
        """Return whether the host was deployed before any confirmation that is still valid was requested."""
        return now() - self.stored_since.get(host, math.inf) > 5.0

    def good_addresses(self) -> set[str]:
        return {ip for machine in self.machines if machine.good for ip in machine.addresses}


class _Store(MemoryStore):
    running: asyncio.Event

    async def _network_hop(self) -> None:
        await super()._network_hop()
        await self.running.wait()


class Term:
    """One leader's process. While `running` is clear it is paused: it gets no answer to any call."""

    def __init__(self, cluster: SimCluster, number: int, fence: Fence) -> None:
        self.cluster, self._number, self._fence = cluster, number, fence
        self.deposed_at = math.inf
        self.visits: list[float] = []
        self.on_confirmed: Callable[[], None] = lambda: None
        """Called when the store has confirmed the leadership, before the answer arrives."""
        self.running = asyncio.Event()
        self.running.set()
        self._store = _Store(cluster.server)
        self._store.running, self._store.latency = self.running, lambda: cluster.rng.uniform(0.001, 0.02)
        self._reports: dict[str, ProxyReport] = {}
        answers: dict[str, bool] = {}
        clock, reconciler = VirtualClock(), DnsReconciler(self._reports, answers)
        self._controller = Controller(
            self._store, State(SeededIds(1)), [reconciler], clock, fence, self._confirm
        )
        worker = DnsWorker(self._controller, clock, _sealed, partial(cluster.connect, self))
        prober = AddressProber(self._controller, self._reports, answers, self._probe)
        runs = (self._run_controller, worker.run, prober.run, self._receive_reports)
        self._tasks = [cluster.group.create_task(_until_deposed(run)) for run in runs]

    def __str__(self) -> str:
        return f"{self.cluster.name}{self._number}"

    def kill(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _run_controller(self) -> None:
        store = MemoryStore(
            self.cluster.server
        )  # without latency, whose random draws would change every history
        await migrate(store, self._fence, UNSEALED, self._controller.clock.now())
        await self._controller.run()

    async def _confirm(self) -> None:
        await self._store.commit((), self._fence)
        if asyncio.current_task() is self._tasks[1]:
            self.on_confirmed()
        await self.running.wait()

    async def _probe(self, address: str) -> bool:
        answers = any(address in each.addresses and each.state == "up" for each in self.cluster.machines)
        if not answers:
            await asyncio.sleep(3.0)
        await self.running.wait()
        return answers

    async def _receive_reports(self) -> None:
        """Stand in for the dispatcher and the API: tell the leader about machines and users' requests."""
        cluster, told = self.cluster, ""
        await self._controller.loaded.wait()
        await asyncio.sleep(cluster.rng.uniform(0.0, 2.0))
        while self.deposed_at == math.inf:
            news = repr((cluster.machines, sorted(cluster.hosts), sorted(cluster.take_overs), cluster.series))
            if news != told or self._controller.state.view.cluster.dns_stop:
                with suppress(Unavailable):
                    await self._controller.submit(self._write)
                    told = news
                routes = tuple(RouteTraffic(service_id="web", host=host) for host in sorted(cluster.hosts))
                failed = ProxyReport(problems=(reason(Code.PROXY_FAILED, detail="exit status 1"),))
                self._reports.clear()
                for machine in cluster.machines:
                    if machine.state != "dead":
                        works = machine.state != "proxy failed"
                        self._reports[machine.id] = ProxyReport(routes=routes) if works else failed
            await asyncio.sleep(HEARTBEAT)

    def _write(self, tx: Transaction) -> None:
        cluster, view = self.cluster, tx.view
        for node in list(view.nodes()):
            if all(machine.id != node.id for machine in cluster.machines):
                tx.delete(node)
        for machine in cluster.machines:
            tx.put(machine.node())
        if stop := view.cluster.dns_stop:  # an administrator resumes the writes
            cluster.reported_lost.update(stop.argument("records").split("; "))
        tx.put(replace(view.cluster, backup_series=cluster.series, dns_stop=None))
        before = view.get(Service, "web")
        stored = {route.host for route in before.spec.domains} if before else set()
        cluster.stored_since = {
            host: cluster.stored_since.get(host, now()) if host in stored else now() for host in cluster.hosts
        }
        domains = tuple(Route(host=host) for host in sorted(cluster.hosts))
        tx.put(Service(id="web", spec=ServiceSpec(name="web", domains=domains)))
        for host in sorted(cluster.take_overs):
            if (name := view.get(DnsName, host)) and not name.unused_since:
                tx.put(replace(name, take_over=True))
        cluster.take_overs.clear()


async def _until_deposed(run: Callable[[], Awaitable[None]]) -> None:
    with suppress(Deposed):
        await run()
