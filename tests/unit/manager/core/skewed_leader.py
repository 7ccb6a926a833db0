"""A leader whose wall clock a test can change. Its tests run in virtual time."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import State, View
from manager.dispatcher.records import shift_down_times
from manager.leader.reconcilers import reconcilers
from pyswarm.objects import Node, NodeState, NodeStatus, Object, Service, Task, TaskState
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import CronSchedule, NodeSpec, ServiceMode, ServiceSpec
from tests.memory_store import MemoryStore

NOON = 1_800_014_400.0
HOUR, YEAR = 3600.0, 365 * 86_400.0
NODE = Node(id="n1", spec=NodeSpec(name="n1"), status=NodeStatus(state=NodeState.READY))
HOURLY = Service(
    id="hourly",
    spec=ServiceSpec(
        name="hourly", mode=ServiceMode(kind="replicated-job"), cron=CronSchedule(schedule="0 * * * *")
    ),
)


@dataclass
class WallClock:
    """A wall clock that the test can set."""

    time: float = NOON + 60
    running: float = 0.0

    def now(self) -> float:
        return self.time

    def monotonic(self) -> float:
        return self.running

    def advance(self, seconds: float) -> None:
        self.time += seconds
        self.running += seconds


@dataclass
class Leader:
    controller: Controller

    async def until(self, question: Callable[[View], object], what: str) -> None:
        end = asyncio.get_running_loop().time() + 5
        while not await self.controller.read(question):
            assert asyncio.get_running_loop().time() < end, f"never: {what}"
            await asyncio.sleep(0.01)

    async def put(self, change: Callable[[View], Object]) -> None:
        await self.controller.submit(lambda tx: _put(tx, change))

    async def end(self, service: str, state: TaskState) -> None:
        """Report that the service's newest task has ended in this state."""
        await self.put(lambda view: _in_state(newest(view, service), state))


def _put(tx: Transaction, change: Callable[[View], Object]) -> None:
    tx.put(change(tx.view))


def _in_state(task: Task, state: TaskState) -> Task:
    return replace(task, status=replace(task.status, state=state))


@asynccontextmanager
async def leading(store: MemoryStore, wall: WallClock) -> AsyncGenerator[Leader]:
    ids = SeededIds(int(wall.time))
    controller = Controller(store, State(ids), reconcilers(), wall, set_forward=shift_down_times)
    work = asyncio.ensure_future(controller.run())
    try:
        await controller.loaded.wait()
        yield Leader(controller)
    finally:
        work.cancel()
        await asyncio.wait({work})


def newest(view: View, service: str = "web") -> Task:
    return max(view.tasks_of_service(service), key=lambda task: (task.restarts, task.id))


def iteration(view: View) -> int:
    service = view.get(Service, "hourly")
    return service.job_status.iteration if service is not None and service.job_status is not None else 0
