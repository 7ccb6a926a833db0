"""The simulated cluster with the whole leader: its control API, its authorization and its workers."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

from manager.control.authorization import Authorizer
from manager.core.controller import Mutation
from manager.core.factory import ObjectFactory
from manager.core.state import State
from manager.dispatcher.records import shift_down_times
from manager.dispatcher.reports import LatestReports
from manager.leader.api import control_handlers
from manager.leader.leader_proxy import LeaderProxy
from manager.leader.parts import LeaderParts, all_reconcilers
from manager.leader.workers import workers
from manager.networks.allocator import check_network
from manager.services.autoscale import Meter
from manager.startup import bootstrap
from manager.store import Delete, Fence, Put
from pyswarm import __version__
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, NodeDescription, Object
from pyswarm.status.risks import RISK_NAMES
from pyswarm.transport.rpc import Peer
from pyswarm.transport.started_work import StartedWork
from tests.memory_store import MemoryServer
from tests.servicers import call
from tests.sim.agent import cancel_all
from tests.sim.cluster import Manager, SimCluster
from tests.sim.invariants import World
from tests.sim.stacks.node import Node, Outside
from tests.sim.stacks.refusals import Command, Judge, JudgedController, running
from tests.sim.stacks.rules import Rules
from tests.sim.stacks.storage import Storage
from tests.unit.leader import FACTS

WORKERS = (
    "replacements",
    "volume moves",
    "disk check",
    "volume removals",
    "kept data",
    "kept data on the nodes",
    "volume replicas",
    "volume backups",
    "releases",
    "checkpoints",
    "git",
    "previews",
    "bundles",
    "image updates",
    "notifications",
)
ADMIN = Peer("admin", by="root")


class _Manager(Manager):
    """Manager `m2` runs on node `n2`."""

    _cluster: StackCluster

    def _assemble(self, fence: Fence):
        cluster, reports = self._cluster, LatestReports()
        reconcilers = all_reconcilers(Meter(reports.stats), reports.proxies, ())
        factory = ObjectFactory(check_network, bytes, bytes)
        judge = Judge(factory, cluster.fail, cluster.rules.exercised)
        wiring = self.store, State(cluster.ids), reconcilers, cluster.clock, fence
        controller = JudgedController(judge, *wiring, set_forward=shift_down_times)
        home = str(cluster.directory / self.name)
        info = replace(
            FACTS, node_id=f"n{self.name[1:]}", version=__version__, state_dir=home, run_dir=f"{home}-run"
        )
        parts = LeaderParts(controller, reports, factory, info, cluster.clock, cluster.ids)
        return controller, parts.dispatcher, lambda: self._run_workers(parts)

    async def _run_workers(self, parts: LeaderParts) -> None:
        cluster, by_name = self._cluster, workers(parts, {})
        await parts.controller.submit(lambda tx: None)
        # The managers share one API, which a leader that was deposed while it loaded must leave to its successor.
        if cluster.server.leader == self.name:
            cluster.api.resigned()
            cluster.api.leader_is_self(
                Authorizer(control_handlers(parts), parts.controller, parts.clock, parts.withholding)
            )
            cluster.serving = parts
        try:
            async with asyncio.TaskGroup() as group:
                for name in WORKERS:
                    group.create_task(by_name[name]())
        except* Unavailable:
            pass  # the term ends
        finally:
            if cluster.serving is parts:
                cluster.api.resigned()


class StackCluster(SimCluster):
    agents: dict[str, Node]

    def __init__(self, seed: int, directory: Path) -> None:
        super().__init__(seed, nodes=3, managers=0)
        self.managers = [_Manager(f"m{number}", self) for number in (1, 2, 3)]
        self.directory = directory
        self.api = LeaderProxy(None)
        self.serving: LeaderParts | None = None
        self.outside = Outside(Storage(self.copied, self.lost_nodes))
        self.rules = Rules(lambda: self.server.world, self.clock.now)
        self.server.checks.append(self.rules.check_commit)

    def _new_agent(self, id: str, description: NodeDescription) -> Node:
        description = replace(
            description,
            engine_version=__version__,
            volume_filesystem="xfs",
            volume_reflinks=True,
        )
        wiring = self.leader, self.serves, self.clock, self.rng, self.network, self.fail
        return Node(self.outside, self.rules, id, description, *wiring)

    def copied(self, volume: str, source: str, target: str) -> None:
        super().copied(volume, source, target)
        self.rules.data.copied(volume, source, target)

    async def submit[T](self, mutation: Mutation[T]) -> T | None:
        """A storm writes past the control API, for a user who accepts everything."""
        with running(Command(RISK_NAMES)):
            return await super().submit(mutation)

    def client(self, peer: Peer = ADMIN, is_killed: Callable[[], bool] = bool) -> Client:
        return Client("simulated", stub=_Stub(self, peer, is_killed))

    def lose(self, node_id: str, *, power: bool) -> None:
        """Cut a machine's power or its network, until `end_faults`."""
        self.record(f"{node_id} loses {'power' if power else 'its network'}")
        self.managers[int(node_id[1:]) - 1].store.cut()
        if power:
            self.agents[node_id].crash()
        else:
            self.agents[node_id].partitioned = True

    async def restore_state(self, objects: Sequence[Object]) -> None:
        """Stop the managers, and start them on the records that a restore makes of these saved objects."""
        server, loop = self.server, asyncio.get_running_loop()
        await cancel_all(self._running)
        cluster = next(obj for obj in objects if isinstance(obj, Cluster))
        node = next(obj for obj in objects if obj.id == "n1")
        records = bootstrap._restored_records(
            SimpleNamespace(objects=objects), cluster, node, self.clock.now()
        )
        for change in (*map(Delete, server.read(None).objects), *map(Put, records)):
            MemoryServer.apply(server, [change], None)  # no invariant holds between the two states
        server.world = World.of(server.read(None).objects)
        server.compact(server.revision)
        self._running = [loop.create_task(manager.run()) for manager in self.managers]

    def lost_nodes(self) -> list[str]:
        return [id for id, agent in self.agents.items() if agent.partitioned or not agent.up]


@dataclass(frozen=True, slots=True)
class _Stub:
    """Stands in for `pyswarm.transport.rpc.Stub`, connected to a manager that stays up."""

    cluster: StackCluster
    peer: Peer
    is_killed: Callable[[], bool]
    """Whether its process has ended, and so can tell the managers nothing more."""
    started_work: StartedWork | None = None

    def recording(self, started_work: StartedWork) -> _Stub:
        return replace(self, started_work=started_work)

    def speaking_for(self, caller: Peer) -> _Stub:
        return replace(self, peer=caller)

    async def close(self) -> None:
        """There is no channel to close."""

    async def unary(self, method, request, timeout=None):
        answer = self.stream(method, request)
        return await (self.started_work.record(method, request, answer) if self.started_work else answer)

    def stream(self, method, request, timeout=None):
        if self.is_killed():
            raise asyncio.CancelledError
        return call(self.cluster.api, method, request, self.peer)

    duplex = stream
