"""An in-memory leader for tests: the production wiring over a MemoryStore, without its workers."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import Reconciler, State
from manager.dispatcher.reports import LatestReports
from manager.dispatcher.service import Dispatcher
from manager.leader.api import control_handlers
from manager.leader.parts import LeaderParts
from pyswarm.api import SessionRequest
from pyswarm.errors import Fatal
from pyswarm.objects import (
    Cluster,
    JoinTokens,
    Node,
    NodeDescription,
    Object,
    RootCA,
    Task,
    TaskState,
    TaskStatus,
)
from pyswarm.plumbing.clock import SeededIds, SystemClock
from pyswarm.specs import ClusterSpec, NodeSpec
from pyswarm.transport.rpc import Peer
from tests.memory_store import MemoryStore
from tests.servicers import Calls
from tests.unit.timing import DEADLINE

SEAL = b"sealed:"
QUICK = ClusterSpec(heartbeat_period=0.1, heartbeat_grace=2.0)


def unseal(data: bytes) -> bytes:
    if not data.startswith(SEAL):
        raise Fatal("this is not sealed")
    return data.removeprefix(SEAL)


def peer(node_id: str) -> Peer:
    return Peer("worker", node_id, "c1")


@dataclass
class Leader:
    store: MemoryStore
    controller: Controller
    dispatcher: Dispatcher
    broker: LogBroker
    parts: LeaderParts
    control: Calls
    task: asyncio.Task[None]

    async def put(self, *objects: Object) -> None:
        def write(tx: Transaction) -> None:
            for obj in objects:
                tx.put(obj)

        await self.controller.submit(write)

    async def node(self, node_id: str) -> Node:
        found = await self.controller.read(lambda view: view.get(Node, node_id))
        assert found is not None
        return found

    async def task_of(self, task_id: str) -> Task:
        found = await self.controller.read(lambda view: view.get(Task, task_id))
        assert found is not None
        return found


@asynccontextmanager
async def leading(
    *reconcilers: Reconciler,
    objects: Sequence[Object] = (),
    publish=lambda revision: None,
    store: MemoryStore | None = None,
    seconds: float = DEADLINE,
) -> AsyncGenerator[Leader]:
    """Run a leader with `objects` and a cluster record (heartbeats every 0.1 s; a node is down after missing two)."""
    store, clock, ids = store or MemoryStore(), SystemClock(), SeededIds(3)
    controller = Controller(store, State(ids), reconcilers, clock, one_member=lambda: True, publish=publish)
    factory = ObjectFactory(lambda view, spec: None, lambda data: SEAL + data, unseal)
    parts = LeaderParts(controller, LatestReports(), factory, FACTS, clock, ids)
    dispatcher, control = parts.dispatcher, Calls(control_handlers(parts))
    running = asyncio.ensure_future(controller.run())
    leader = Leader(store, controller, dispatcher, dispatcher.broker, parts, control, running)
    try:
        async with asyncio.timeout(seconds):
            await controller.loaded.wait()
            tokens = JoinTokens(worker="worker-secret", manager="manager-secret")
            ca = RootCA(cert="CERT", key=b"sealed:key", join_tokens=tokens)
            if controller.state.view.cluster is None:
                await leader.put(Cluster(id="c1", spec=QUICK, root_ca=ca), *objects)
            yield leader
    finally:
        leader.task.cancel()
        await asyncio.wait({leader.task})


def _rotated(cluster: Cluster, request: object) -> Cluster:
    tokens = JoinTokens(worker="new", manager=cluster.root_ca.join_tokens.manager)
    return replace(cluster, root_ca=replace(cluster.root_ca, join_tokens=tokens))


FACTS = ManagerInfo(
    node_id="m1",
    node_addr="10.0.0.1",
    version="1",
    raft_version=lambda: "etcd",
    managers=lambda: ("10.0.0.1:2378",),
    join_addresses=lambda: ("10.0.0.1:2377",),
    state_dir="/state",
    run_dir="/run",
    tokens=lambda cluster: (cluster.root_ca.join_tokens.worker, cluster.root_ca.join_tokens.manager),
    rotate=_rotated,
    sign_client=lambda cluster, name, request, lifetime: f"certificate of {name}",
    sign_user=lambda cluster, id, request, lifetime: f"certificate of user {id}",
    trust=lambda cluster: cluster.root_ca.cert,
    begin_rotation=lambda cluster, request: cluster,
    locked=lambda cluster, rotate: cluster,
    unlock_key=lambda cluster: "",
    apply_autolock=lambda cluster: None,
    send_state=lambda cluster: asyncio.sleep(0),
    verify_state=lambda cluster: asyncio.sleep(0),
)
REQUEST = SessionRequest(
    description=NodeDescription(hostname="host"), addr="10.0.0.2", data_path_addr="10.0.0.2"
)


def node(id: str, name: str = "") -> Node:
    return Node(id=id, spec=NodeSpec(name=name or id))


def task(id: str, node_id: str, state: TaskState = TaskState.RUNNING, service_id: str = "s1") -> Task:
    return Task(
        id=id,
        service_id=service_id,
        service_name="web",
        slot=1,
        node_id=node_id,
        status=TaskStatus(state=state),
        desired_state=TaskState.RUNNING,
    )
