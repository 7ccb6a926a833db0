"""The simulated cluster: the real managers on an in-memory store, and nodes with fake containers.

Three managers campaign for leadership. The leader runs the real controller, reconcilers, allocator, scheduler and
dispatcher. Every commit is checked against the invariants when the store accepts it.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import fields, replace

from manager.core.controller import Controller, Mutation
from manager.core.planner import Planner
from manager.core.state import Reconciler, State, View
from manager.data.moves.mover import to_copy
from manager.data.transfers.steps import record_moves
from manager.dispatcher.assignments import Tracker, assignments_for
from manager.dispatcher.reports import LatestReports
from manager.dispatcher.service import Dispatcher
from manager.leader import parts
from manager.leader.reconcilers import TaskUse
from manager.migrations import migrate
from manager.store import Change, Fence, Put
from node_agent.tables import Tables
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import Cluster, Node, NodeDescription, NodeState, Object, Task, kind_of
from pyswarm.plumbing.clock import IdSource, SeededIds
from pyswarm.specs import ClusterSpec, Platform, Resources
from tests.memory_store import MemoryServer, MemoryStore
from tests.sim.agent import Agent, NetworkQuality, cancel_all
from tests.sim.clock import VirtualClock
from tests.sim.disks import Disks
from tests.sim.invariants import Violated, World, check_step, check_survivors, show, wanted
from tests.unit.manager.migrations.stores import UNSEALED

LEASE = 1.0
SUBMIT_TIMEOUT = 15.0
GIB = 1 << 30
MAX_COMMITS_PER_SECOND = 400


def all_reconcilers(use: dict[str, TaskUse]) -> Sequence[Reconciler]:
    """All reconcilers, as the leader runs them."""
    return parts.all_reconcilers(use, {}, ())


class CheckedServer(MemoryServer):
    """A store that checks the invariants of every commit."""

    def __init__(self) -> None:
        super().__init__()
        self.world = World()
        self.commits = 0
        self.trace: list[str] = []
        self.violation: Violated | None = None
        self._second = self._commits_this_second = 0
        self.container_runs: Callable[[Task], bool] = lambda task: False
        self.undisturbed: Callable[[Task], bool] = lambda task: False
        """Whether the task's container runs and its agent has not been told to stop it."""
        self.completed: set[str] = set()
        """The ids of the tasks whose containers have exited with 0."""
        self.checks: list[Callable[[World, World], None]] = []
        """More invariants. Each gets the objects before and after a commit."""
        self._evicted: dict[str, Task] = {}

    def apply(self, changes: Sequence[Change], fence: Fence | None) -> int:
        before = World(
            dict(self.world.nodes),
            dict(self.world.services),
            dict(self.world.tasks),
            dict(self.world.networks),
            dict(self.world.volumes),
            self.world.cluster,
        )
        first = self.commits == 0
        leads = first or (
            fence is not None and bool(self._candidates) and self._candidates[0].key == fence.key
        )
        revision = super().apply(changes, fence)
        self.commits += 1
        self._check_commit_rate()
        changed: dict[str, tuple[Object | None, Object | None]] = {}
        for change in changes:
            old = _stored_version(before, change.obj)
            new = self.get(kind_of(change.obj), change.obj.id) if isinstance(change, Put) else None
            changed[change.obj.id] = (old, new)
            if new is None:
                self.world.remove(change.obj.id)
            else:
                self.world.put(new)
        try:
            if not leads:
                raise Violated("a manager that is not the leader has committed")
            check_step(before, self.world, changed, VirtualClock().now(), self.completed)
            for check in self.checks:
                check(before, self.world)
            self._check_records_outlive_containers(changed)
            self._note_evictions(changed)
            check_survivors(before, self.world, filter(self.undisturbed, self._evicted.values()))
        except Violated as error:
            self.violation = error
            raise
        return revision

    def _note_evictions(self, changed: Mapping[str, tuple[Object | None, Object | None]]) -> None:
        for id, (old, new) in changed.items():
            if not isinstance(old, Task) or not isinstance(new, Task):
                self._evicted.pop(id, None)
            elif wanted(old) and not wanted(new):
                node = self.world.nodes.get(new.node_id)
                if node is not None and node.status.state == NodeState.DOWN:
                    self._evicted[id] = new
                else:
                    self._evicted.pop(id, None)

    def _check_records_outlive_containers(
        self, changed: Mapping[str, tuple[Object | None, Object | None]]
    ) -> None:
        """A task whose container runs on a node of the cluster keeps its record."""
        for old, new in changed.values():
            if not isinstance(old, Task) or new is not None or old.node_id not in self.world.nodes:
                continue
            if self.container_runs(old):
                raise Violated(f"deleted while its container runs: {show(old)}")

    def _check_commit_rate(self) -> None:
        """Fail if the managers keep committing endlessly, which would otherwise look like progress."""
        second = int(asyncio.get_running_loop().time())
        self._commits_this_second = self._commits_this_second + 1 if second == self._second else 0
        self._second = second
        if self._commits_this_second > MAX_COMMITS_PER_SECOND:
            self.violation = Violated(f"over {MAX_COMMITS_PER_SECOND} commits in the second {second}")
            raise self.violation


def _comparable(tables: Tables) -> object:
    """Return the tables without the networks' own records, whose versions are not sent to nodes."""
    networks = {
        id: (table.members, table.services, table.node_addrs) for id, table in tables.networks.items()
    }
    return networks, tables.ingress


def _difference(before: Object | None, after: Object | None) -> str:
    """Describe how an object changed, field by field."""
    if before is None or after is None:
        obj = before or after
        name = show(obj) if isinstance(obj, Task) else repr(obj)
        return f"{name} {'appears' if before is None else 'goes'}"
    changes = [
        f"{f.name}: {getattr(before, f.name)} -> {getattr(after, f.name)}"
        for f in fields(before)
        if f.name != "meta" and getattr(before, f.name) != getattr(after, f.name)
    ]
    return f"{show(before) if isinstance(before, Task) else ''} {'; '.join(changes)}"


def _same(before: Object | None, after: Object | None) -> bool:
    return before is after or (
        before is not None and after is not None and replace(after, meta=before.meta) == before
    )


def _stored_version(world: World, obj: Object) -> Object | None:
    for table in (world.nodes, world.services, world.tasks, world.networks, world.volumes):
        if obj.id in table:
            return table[obj.id]
    return world.cluster if isinstance(obj, Cluster) else None


class Manager:
    """One manager. It campaigns, leads, loses leadership, and campaigns again."""

    def __init__(self, name: str, cluster: SimCluster) -> None:
        self.name = name
        self._cluster = cluster
        self.store = MemoryStore(cluster.server)
        self.store.latency = lambda: cluster.rng.uniform(0.0, 0.004)
        self.stale_for = 0.0
        """The seconds for which it keeps acting as the leader after losing leadership, like a paused process that
        resumes."""
        self.controller: Controller | None = None
        self.dispatcher: Dispatcher | None = None

    async def run(self) -> None:
        while True:
            async with self.store.campaign(self.name, LEASE) as leadership:
                with contextlib.suppress(PyswarmError):
                    # Without latency, whose random draws would change the histories of all known seeds.
                    store = MemoryStore(self._cluster.server)
                    await migrate(store, leadership.fence, UNSEALED, self._cluster.clock.now())
                    await self._lead(leadership.fence, leadership.lost())
            await asyncio.sleep(self._cluster.rng.uniform(0.05, 0.3))

    def _assemble(self, fence: Fence) -> tuple[Controller, Dispatcher, Callable[[], Awaitable[None]]]:
        """Build a leader. The last part runs its workers."""
        cluster = self._cluster
        controller = Controller(
            self.store, State(cluster.ids), all_reconcilers(cluster.use), cluster.clock, fence
        )
        dispatcher = Dispatcher(
            controller,
            Tracker(),
            LatestReports(),
            cluster.clock,
            cluster.ids,
            lambda: (),
            lambda data: data,
            lambda node_id: "",
        )
        return controller, dispatcher, lambda: self._copy_volumes(controller)

    async def _lead(self, fence: Fence, lost: object) -> None:
        cluster, loop = self._cluster, asyncio.get_running_loop()
        controller, dispatcher, run_workers = self._assemble(fence)
        parts = [
            loop.create_task(controller.run()),
            loop.create_task(self._until_lost(lost)),
            loop.create_task(self._serve(controller, dispatcher)),
            loop.create_task(run_workers()),
        ]
        try:
            done, _ = await asyncio.wait(parts, return_when=asyncio.FIRST_COMPLETED)
            for part in done:
                error = part.exception()
                if error is not None and not isinstance(error, PyswarmError):
                    cluster.fail(error)
        finally:
            self.controller = self.dispatcher = None
            await cancel_all(parts)

    async def _until_lost(self, lost: object) -> None:
        await lost  # type: ignore[misc]  # the coroutine of Leadership.lost
        await asyncio.sleep(self.stale_for)

    async def _copy_volumes(self, controller: Controller) -> None:
        """Simulate the volume mover, with copies that take time and need both nodes."""
        await controller.loaded.wait()
        cluster = self._cluster
        while True:
            await asyncio.sleep(cluster.rng.uniform(0.5, 5.0))
            for volume in await controller.read(to_copy):
                assert volume.move is not None, "it moves"
                ends = [cluster.agents.get(id) for id in (volume.node_id, volume.move.to)]
                if any(end is None or not end.up or end.partitioned for end in ends):
                    continue
                if volume.move.phase == "finishing":
                    cluster.copied(volume.spec.name, volume.node_id, volume.move.to)
                phase = "copied" if volume.move.phase == "copying" else "finished"
                done = replace(volume.move, phase=phase)
                await controller.submit(
                    lambda tx, volume=volume, done=done: record_moves(tx, [volume], [done])
                )

    async def _serve(self, controller: Controller, dispatcher: Dispatcher) -> None:
        """Start serving once the state is loaded, as a real manager does."""
        await controller.submit(lambda tx: None)
        self.controller, self.dispatcher = controller, dispatcher
        await dispatcher.watch_heartbeats()


class SimCluster:
    """All parts of one simulated cluster."""

    def __init__(self, seed: int, nodes: int = 4, managers: int = 3) -> None:
        self.rng = random.Random(seed)
        self.clock = VirtualClock()
        self.ids: IdSource = SeededIds(seed)
        self.server = CheckedServer()
        self.use: dict[str, TaskUse] = {}
        self.network = NetworkQuality()
        self.managers = [Manager(f"m{number}", self) for number in range(1, managers + 1)]
        self.agents: dict[str, Agent] = {}
        self.dead: set[str] = set()
        """Nodes that do not come back before the faults end."""
        self.error: BaseException | None = None
        self.log: list[str] = []
        self._first_nodes = nodes
        self._running: list[asyncio.Task[None]] = []
        self._node_count = 0
        self.server.container_runs = self._container_runs
        self.server.undisturbed = self._undisturbed
        self.disks = Disks(
            lambda: self.server.world, lambda: {n: a.running() for n, a in self.agents.items()}
        )

    def _container_runs(self, task: Task) -> bool:
        agent = self.agents.get(task.node_id)
        return agent is not None and any(running_task.id == task.id for running_task in agent.running())

    def record(self, text: str) -> None:
        self.log.append(f"{asyncio.get_running_loop().time():9.2f}  {text}")

    def fail(self, error: BaseException) -> None:
        if self.error is None:
            self.error = error

    def raise_errors(self) -> None:
        """Raise any error that has occurred since the history began."""
        if self.server.violation is not None:
            raise self.server.violation
        if self.error is not None:
            raise self.error

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        spec = ClusterSpec(heartbeat_period=10.0, task_history_limit=2)
        await self.managers[0].store.commit([Put(Cluster(id="cluster", spec=spec))])
        self._running = [loop.create_task(manager.run()) for manager in self.managers]
        for _ in range(self._first_nodes):
            await self.add_node()

    async def stop(self) -> None:
        for agent in self.agents.values():
            agent.crash()
        await cancel_all(self._running)

    async def add_node(self) -> str:
        """Add a machine: create its node record, as the CA does, and then let its agent register."""
        self._node_count += 1
        id = f"n{self._node_count}"
        description = NodeDescription(
            hostname=id,
            platform=Platform(os="linux", architecture="x86_64"),
            resources=Resources(nano_cpus=4_000_000_000, memory=4 * GIB),
        )
        await self.submit(lambda tx: tx.put(Node(id=id, description=description)))
        agent = self._new_agent(id, description)
        agent.started = self.disks.start
        agent.finds_database = self.disks.holds_database
        agent.completed = self.server.completed.add
        self.agents[id] = agent
        agent.start()
        return id

    def _new_agent(self, id: str, description: NodeDescription) -> Agent:
        return Agent(id, description, self.leader, self.serves, self.clock, self.rng, self.network, self.fail)

    def copied(self, volume: str, source: str, target: str) -> None:
        """Record that the last pass of a volume's copy has completed."""
        self.disks.copied(volume, source, target)

    def leader(self) -> Dispatcher | None:
        """Return the dispatcher of the manager that is the leader according to the store."""
        for manager in self.managers:
            if manager.name == self.server.leader:
                return manager.dispatcher
        return None

    def serves(self, dispatcher: Dispatcher) -> bool:
        """Whether the manager with this dispatcher still answers as leader (rightly or not)."""
        return any(manager.dispatcher is dispatcher for manager in self.managers)

    async def submit[T](self, mutation: Mutation[T]) -> T | None:
        """Send a user's request to the leader. Returns None if it was refused or not answered."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + SUBMIT_TIMEOUT
        while loop.time() < deadline and self.server.violation is None and self.error is None:
            leading = next((m for m in self.managers if m.name == self.server.leader), None)
            if leading is None or leading.controller is None:
                await asyncio.sleep(0.2)
                continue
            try:
                async with asyncio.timeout(SUBMIT_TIMEOUT):
                    return await leading.controller.submit(mutation)
            except Unavailable, TimeoutError:
                await asyncio.sleep(0.2)
            except PyswarmError as error:
                self.record(f"refused: {error}")
                return None
        return None

    # ------------------------------------------------------------------------------------ the end

    def end_faults(self) -> None:
        """Stop all faults."""
        self.dead.clear()
        self.network.delay, self.network.lose, self.network.duplicate = 0.02, 0.0, 0.0
        self.server.set_down(False)
        for manager in self.managers:
            manager.stale_for = 0.0
            manager.store.heal()
        for agent in self.agents.values():
            agent.partitioned = False
            if not agent.up:
                agent.start()

    def check_steady_state(self) -> None:
        """Check that a new leader would have nothing to do, and that the nodes hold the tables that it would send
        them."""
        state = State(SeededIds(1))
        listing = self.server.read(None)
        state.load(listing.objects, listing.revision)
        self._check_tables(state.view)
        planner = Planner(state, all_reconcilers(dict(self.use)))
        planner.everything()
        planner.sweep(self.clock.now())
        differences = [
            f"{kind} {id}: {_difference(before, after)}"
            for kind, id, before, after in state.staged()
            if not _same(before, after)
        ]
        if differences:
            raise Violated("a new leader would change what had settled:\n" + "\n".join(differences))

    def _undisturbed(self, task: Task) -> bool:
        agent = self.agents.get(task.node_id)
        return agent is not None and any(t.id == task.id and wanted(t) for t in agent.running())

    def _check_tables(self, view: View) -> None:
        for node_id, agent in sorted(self.agents.items()):
            whole = Tables()
            whole.update(assignments_for(view, node_id))
            if _comparable(whole) != _comparable(agent.tables):
                raise Violated(
                    f"node {node_id} holds {_comparable(agent.tables)}\nand should hold {_comparable(whole)}"
                )
