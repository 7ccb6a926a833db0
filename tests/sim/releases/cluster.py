"""The real leader on an in-memory store, and real clients that call it without a network."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from manager.control.streams import AgentStreams
from manager.core.controller import Controller, Mutation
from manager.core.factory import ObjectFactory
from manager.core.state import State
from manager.dispatcher.reports import LatestReports
from manager.leader.api import control_handlers
from manager.leader.parts import LeaderParts
from manager.leader.workers import workers
from manager.migrations import migrate
from manager.networks.allocator import check_network
from manager.store import Change, Fence, Put
from pyswarm.api import LogMessage, LogsRequest, Method, NodeCommand, NodeReply
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.objects import Channel, Cluster, Node, NodeDescription, NodeState, NodeStatus, Task
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import ClusterSpec
from pyswarm.transport.handlers import Handlers
from pyswarm.transport.rpc import Peer
from tests.memory_store import MemoryServer, MemoryStore
from tests.servicers import call
from tests.sim.agent import cancel_all
from tests.sim.clock import VirtualClock
from tests.sim.cluster import all_reconcilers
from tests.sim.releases.outside import Images, advance_container
from tests.unit.leader import FACTS
from tests.unit.manager.migrations.stores import UNSEALED

WORKERS = ("releases", "git", "image updates", "notifications")
"""The leader's workers that take part in a release."""


class _ObservedServer(MemoryServer):
    def __init__(self, observer: Callable[[Sequence[Change]], None]) -> None:
        super().__init__()
        self._observer = observer

    def apply(self, changes: Sequence[Change], fence: Fence | None) -> int:
        revision = super().apply(changes, fence)
        self._observer(changes)
        return revision


class _Streams(AgentStreams):
    """Fakes in place of the leader's streams to agents."""

    node_images: Images

    async def command(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        async for reply in self.node_images.answer(await anext(messages)):
            yield reply

    async def logs(self, request: LogsRequest, peer: Peer) -> AsyncIterator[LogMessage]:
        yield LogMessage(data=b"a log line\n")


class ReleaseCluster:
    """Runs one leader at a time. An error in any background task ends the `group`, and with it the history."""

    def __init__(
        self,
        seed: int,
        directory: Path,
        group: asyncio.TaskGroup,
        images: Images,
        on_commit: Callable[[Sequence[Change]], None],
    ) -> None:
        self.server = _ObservedServer(self._committed)
        self._rng, self._ids = random.Random(seed), SeededIds(seed)
        self._info = replace(FACTS, state_dir=str(directory / "state"), run_dir=str(directory / "run"))
        self._group, self._images, self._on_commit = group, images, on_commit
        self._leader: tuple[Controller, Handlers] | None = None
        self._leader_tasks: list[asyncio.Task[Any]] = []
        self._containers: dict[str, asyncio.Task[None]] = {}

    async def start(self) -> None:
        ready = NodeStatus(state=NodeState.READY)
        objects = (
            Cluster(id="cluster", spec=ClusterSpec(task_history_limit=2)),
            Channel(id="chat", topics=("deploy", "deploy-failure")),
            Node(id="m1", description=NodeDescription(hostname="m1"), status=ready),
        )
        self.server.apply([Put(obj) for obj in objects], None)
        await self.elect_leader()

    async def stop(self) -> None:
        await self.kill_leader()
        await cancel_all(list(self._containers.values()))

    async def elect_leader(self) -> None:
        clock, ids = VirtualClock(), self._ids
        store = MemoryStore(self.server)
        await migrate(store, None, UNSEALED, clock.now())
        controller = Controller(store, State(ids), all_reconcilers({}), clock)
        factory = ObjectFactory(check_network, bytes, bytes)
        parts = LeaderParts(controller, LatestReports(), factory, self._info, clock, ids, streams=_Streams)
        parts.streams.node_images = self._images
        control, by_name = control_handlers(parts), workers(parts, {})
        running = (controller.run, *(by_name[name] for name in WORKERS))
        self._leader_tasks = [self._group.create_task(run()) for run in running]
        await controller.loaded.wait()
        self._leader = controller, control

    async def kill_leader(self) -> None:
        self._leader = None
        await cancel_all([task for task in self._leader_tasks if not task.done()])

    def client(self, user: str = "") -> Client:
        return Client("simulated", stub=_Stub(self, Peer("admin", by=user)))  # type: ignore[arg-type]

    async def connect(self) -> Handlers:
        await asyncio.sleep(self._rng.uniform(0.001, 0.02))
        if self._leader is None:
            raise Unavailable("the cluster has no leader")
        return self._leader[1]

    async def on_leader[T](self, control: Handlers, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run a handler in the process of this leader. Raises Unavailable if the process dies."""
        if self._leader is not None and self._leader[1] is control:
            caller, handler = asyncio.current_task(), asyncio.ensure_future(work())
            self._leader_tasks.append(handler)
            try:
                return await handler
            except asyncio.CancelledError:
                if caller is None or caller.cancelling():
                    raise
        raise Unavailable("the connection to the leader was lost")

    def _committed(self, changes: Sequence[Change]) -> None:
        self._on_commit(changes)
        for task in (change.obj for change in changes if isinstance(change.obj, Task)):
            if task.id in self._containers:
                self._containers[task.id].cancel()
            self._containers[task.id] = asyncio.create_task(advance_container(task, self._report))

    async def _report(self, mutation: Mutation[None]) -> None:
        while True:
            with suppress(Unavailable):
                if self._leader is not None:
                    return await self._leader[0].submit(mutation)
            await asyncio.sleep(0.3)


@dataclass(frozen=True, slots=True)
class _Stub:
    """Stands in for `pyswarm.transport.rpc.Stub`."""

    cluster: ReleaseCluster
    peer: Peer

    def speaking_for(self, caller: Peer) -> _Stub:
        return replace(self, peer=caller)

    async def close(self) -> None:
        """There is no channel to close."""

    async def unary(self, method: Method, request: object, timeout: float | None = None) -> object:
        control = await self.cluster.connect()
        return await self.cluster.on_leader(control, lambda: call(control, method, request, self.peer))

    async def stream(self, method: Method, request: object) -> AsyncIterator[object]:
        control = await self.cluster.connect()
        async with aclosing(call(control, method, request, self.peer)) as messages:

            async def receive() -> object:
                return await anext(messages, None)

            while (message := await self.cluster.on_leader(control, receive)) is not None:
                yield message

    duplex = stream
