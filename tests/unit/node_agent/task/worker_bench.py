"""The agent's worker on a fake machine, and assignments for it. Its tests run in virtual time."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from node_agent.interfaces import Paths
from node_agent.task.context import NodeParts, WorkerOptions
from node_agent.worker import Worker
from pyswarm.objects import (
    Assignments,
    Node,
    NodeDescription,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
    terminal,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ContainerSpec, TaskSpec
from tests.agent_fakes import (
    FakeImages,
    FakeNetwork,
    FakeProxy,
    FakeRuntime,
    FakeStorage,
    Machine,
    offline_bundles,
    reachable_managers,
)

S = TaskState
DEADLINE = 5.0
"""Virtual seconds. The worker's longer defaults, such as the grace period of a stop, do not fit in them."""


class Bench:
    """A worker over a fake machine, and what it reported."""

    def __init__(self, directory: Path) -> None:
        self.paths = Paths(state=directory / "state", run=directory / "run")
        self.machine = Machine()
        self.options = WorkerOptions(drain_delay=0.05, hook_timeout=1.0)
        self.reports: dict[str, list[TaskStatus]] = {}
        self.left_at_end: dict[str, tuple[bool, bool]] = {}
        """Whether container and namespace were still there when a task's end was reported."""
        self._changed = asyncio.Event()
        self.managers = reachable_managers()
        self.disk_stalled = False
        self.clock = SystemClock()
        self.worker = self.make()

    def make(self) -> Worker:
        machine = self.machine
        self.worker = Worker(
            NodeParts(
                paths=self.paths,
                node=Node(id="node1", description=NodeDescription(hostname="host1")),
                runtime=FakeRuntime(machine),
                images=FakeImages(machine),
                storage=FakeStorage(machine, self.paths),
                bundles=offline_bundles(self.paths.state / "bundles"),
                network=FakeNetwork(machine),
                clock=self.clock,
                report=self._report,
                options=self.options,
                managers=self.managers,
                proxy=FakeProxy(),
                disk_stalled=lambda _: asyncio.sleep(0, self.disk_stalled),
            )
        )
        return self.worker

    @asynccontextmanager
    async def agent(self) -> AsyncGenerator[Worker]:
        """Run a new agent on the same machine. Leaving the block is like kill -9: nothing is cleaned up."""
        async with self.make() as worker:
            yield worker

    @asynccontextmanager
    async def agent_with(self, *tasks: Task, **rest: Any) -> AsyncGenerator[Worker]:
        """Run a new agent whose first, full assignment has these tasks."""
        async with self.agent() as worker:
            await worker.apply(full(*tasks, **rest))
            yield worker

    @asynccontextmanager
    async def agent_running(self, *tasks: Task, **rest: Any) -> AsyncGenerator[Worker]:
        """Like `agent_with`, but wait until all the tasks run."""
        async with self.agent_with(*tasks, **rest) as worker:
            for assigned in tasks:
                await self.reaches(assigned.id, S.RUNNING)
            yield worker

    async def start(self, new: Task) -> None:
        """Assign one more task, and wait until it runs."""
        await self.worker.apply(delta(new))
        await self.reaches(new.id, S.RUNNING)

    async def stop(self, assigned: Task) -> TaskStatus:
        """Ask for the task's shutdown, and return the status that reports it."""
        await self.worker.apply(delta(replace(assigned, desired_state=S.SHUTDOWN)))
        return await self.reaches(assigned.id, S.SHUTDOWN)

    def _report(self, update: TaskStatusUpdate) -> None:
        self.reports.setdefault(update.task_id, []).append(update.status)
        if terminal(update.status.state):
            machine = self.machine
            left = (update.task_id in machine.containers, update.task_id in machine.namespaces)
            self.left_at_end[update.task_id] = left
        self._changed.set()

    def last(self, task_id: str) -> TaskStatus:
        return self.reports[task_id][-1]

    def states(self, task_id: str) -> list[TaskState]:
        """States in the order of their first report."""
        return list(dict.fromkeys(status.state for status in self.reports[task_id]))

    async def until(self, condition: Callable[[], bool], what: str = "") -> None:
        try:
            async with asyncio.timeout(DEADLINE):
                while not condition():
                    self._changed.clear()
                    with_timer = asyncio.create_task(self._changed.wait())
                    await asyncio.wait((with_timer,), timeout=0.01)
                    with_timer.cancel()
        except TimeoutError:
            pytest.fail(f"never {what}: {self.reports} {self.machine.journal}")

    async def reaches(self, task_id: str, state: TaskState) -> TaskStatus:
        await self.until(
            lambda: bool(self.reports.get(task_id)) and self.last(task_id).state == state,
            f"{task_id} {state.name}",
        )
        return self.last(task_id)

    def happened(self, what: str) -> bool:
        return what in self.machine.journal


def task(task_id: str = "t1", image: str = "web", desired: TaskState = S.RUNNING, **container: Any) -> Task:
    return Task(
        id=task_id,
        service_id=f"s-{task_id}",
        service_name=f"shop_{task_id}",
        slot=1,
        node_id="node1",
        spec=TaskSpec(container=ContainerSpec(image=image, **container)),
        status=TaskStatus(state=S.ASSIGNED),
        desired_state=desired,
    )


def full(*tasks: Task, **rest: Any) -> Assignments:
    return Assignments(tasks=tasks, **rest)


def delta(*tasks: Task, **rest: Any) -> Assignments:
    return Assignments(complete=False, tasks=tasks, **rest)
