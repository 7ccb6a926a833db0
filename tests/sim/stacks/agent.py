"""A simulated node whose containers have health checks and an image volume.

The agent's real code runs the checks and looks for written volumes. The images of `IMAGES` have a check; all others
behave as in `tests.sim.agent`."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from types import SimpleNamespace

from node_agent.task import written_volumes
from node_agent.task.context import Dependencies
from node_agent.task.lifecycle import HealthPolicy, Step, started_before
from node_agent.task.monitor import Monitor
from pyswarm.objects import (
    Assignments,
    ProxyTable,
    Reason,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
    terminal,
)
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.sim.agent import Agent, LocalTask
from tests.sim.invariants import require, show
from tests.sim.stacks.rules import DATA, Rules

CHECK = HealthPolicy(argv=("check",), interval=10.0, retries=2)
STUCK_STOP = 100.0
"""Seconds until a container exits that even SIGKILL does not end at once."""


@dataclass(frozen=True, slots=True)
class Image:
    healthy_after: float = 0.0
    volumes: tuple[str, ...] = (DATA,)
    writes: Sequence[str] = ()
    """When a container may write to its volume: at its `start`, `later` or at its `stop`."""


IMAGES = {
    "ok:web": Image(volumes=()),
    "ok:unused-volume": Image(),
    "ok:db1": Image(writes=("start", "start", "later", "stop")),
    "ok:db2": Image(writes=("start", "later", "stop")),
    "slow:import1": Image(healthy_after=80.0, writes=("start",)),
    "slow:import2": Image(healthy_after=80.0, writes=("start", "later")),
}


def image_of(task: Task) -> Image | None:
    return IMAGES.get(task.spec.container.image)


class Assigned:
    """Presents a simulated task as a `node_agent.task.assigned.AssignedTask`."""

    reported = False

    def __init__(self, agent: StackAgent, local: LocalTask) -> None:
        self._agent, self._local, self.id = agent, local, local.task.id

    @property
    def task(self) -> Task:
        return self._local.task

    @property
    def status(self) -> TaskStatus:
        return self._local.status

    def with_status(self) -> Task:
        return replace(self.task, status=self.status)

    def set_status(self, state: TaskState, **changes: object) -> None:
        self._agent._update_status(self._local, state=state, **changes)

    def set_status_and_error(self, state: TaskState, error, **changes: object) -> None:
        self.set_status(state, reason=error, err=error.text if error else "", **changes)

    async def updated(self) -> None:
        """These tasks have no domain, so the managers never ask for a route check."""
        await asyncio.Event().wait()


async def _nothing(*args: object) -> None:
    """Stand in for a task without hooks, and for a disk that never stalls."""


class StackAgent(Agent):
    def __init__(self, rules: Rules, *args) -> None:
        super().__init__(*args)
        self._rules = rules
        self.on_table: Callable[[str, ProxyTable], None] = lambda node_id, table: None
        """Called with the proxy's whole routing table after each change."""
        self.sick: dict[str, int] = {}
        """The tasks whose check has begun to fail, and how often it has failed."""
        self.stuck: set[str] = set()
        """The tasks whose containers take `STUCK_STOP` seconds to stop."""
        self._saved: dict[str, TaskStatus] = {}
        """The statuses on disk, which survive a reboot."""
        self._writes: dict[str, str] = {}

    def apply(self, assignments: Assignments) -> None:
        known, table = set(self.tasks_by_id), self.tables.proxy
        super().apply(assignments)
        if self.tables.proxy != table:
            self.on_table(self.node_id, self.tables.proxy)
        for id, local in self.tasks_by_id.items():
            if id not in known and id in self._saved:
                local.status = started_before(local.status, self._saved[id])
                self._outbox.put(TaskStatusUpdate(task_id=id, status=local.status))

    def _update_status(self, local: LocalTask, **changes: object) -> None:
        image = image_of(local.task)
        if image is not None and changes.get("state") == TaskState.READY:
            changes["image_volumes"] = image.volumes
        super()._update_status(local, **changes)
        self._saved[local.task.id] = local.status

    async def _run_step(self, local: LocalTask, step: Step) -> None:
        if step is Step.STOP:
            await self._stop(local)
            await self._end(local, TaskState.SHUTDOWN)
        elif local.container == "absent" and local.status.state >= TaskState.STARTING:
            await self._end(local, TaskState.FAILED, reason(Code.CONTAINER_LOST))
        else:
            await super()._run_step(local, step)

    async def _start(self, local: LocalTask, image: str) -> None:
        task, checked = local.task, image_of(local.task)
        self._rules.started(task, self.node_id)
        if checked is None:
            await super()._start(local, image)
            return
        self.started(task, self.node_id)
        local.container = "started"
        self._update_status(local, state=TaskState.STARTING, started_at=self._clock.now(), health="starting")
        self._writes[task.id] = self._rng.choice(checked.writes or ("never",))
        self._write(local, "start")
        asyncio.get_running_loop().call_later(self._rng.uniform(1.0, 30.0), self._write, local, "later")

    def _write(self, local: LocalTask, moment: str) -> None:
        runs = self.tasks_by_id.get(local.task.id) is local and local.container == "started"
        if runs and self._writes.get(local.task.id) == moment:
            self._rules.data.write(local.task, self.node_id)

    async def wait_for_write(self, task: Task, path: str) -> None:
        """Miss every write, so that only the periodic checks find them."""
        await asyncio.Event().wait()

    async def keep_if_written(self, task: Task, path: str) -> bool:
        """Answer as the node's storage."""
        return self._rules.data.is_written(task, self.node_id)

    async def probe(self, task_id: str, argv: object, timeout: float) -> tuple[int, str]:
        """Answer as the node's container runtime."""
        local = self.tasks_by_id[task_id]
        await asyncio.sleep(0.01)
        if task_id in self.sick:
            self.sick[task_id] += 1
            require(self.sick[task_id] <= CHECK.retries, "{} is unhealthy and keeps running", local.task)
            return 1, "sick"
        age = self._clock.now() - local.status.started_at
        if age > CHECK.interval * (CHECK.retries + 1) and local.status.health != "healthy":
            self._rules.exercised.add("health: a start with data outlasts its check")
        return (0, "") if age >= IMAGES[local.task.spec.container.image].healthy_after else (1, "importing")

    async def listening_ports(self, task_id: str, max_age: float) -> None:
        """Answer as the runtime. With a health check, ports do not decide anything."""

    async def memory_kills(self, task_id: str) -> int:
        return 0

    async def _watch_container(self, local: LocalTask) -> None:
        image = image_of(local.task)
        if image is None:
            await super()._watch_container(local)
            return
        assigned, unpaused = Assigned(self, local), asyncio.Event()
        unpaused.set()
        dependencies = Dependencies(owner=self.tasks_by_id.__getitem__)
        monitor = Monitor(
            SimpleNamespace(
                clock=self._clock, runtime=self, disk_stalled=_nothing, dependencies=dependencies
            ),
            assigned,
            SimpleNamespace(health_policy=lambda: CHECK, network_owner=lambda: None),
            SimpleNamespace(post_start=_nothing),
            unpaused,
        )
        async with (
            run_concurrently(monitor.run(), self._interrupted(local)) as (unhealthy, interrupted),
            run_concurrently(written_volumes.watch(assigned, self)),
        ):
            await until_first(unhealthy, interrupted)
            error = unhealthy.result() if unhealthy.done() else None
        if error is not None:
            was_healthy = bool(local.status.running_since)
            require(was_healthy or not image.volumes, f"its check ended the start of {show(local.task)}")
            self._rules.exercised.add("health: a task turns unhealthy and is stopped")
            await self._stop(local)
            await self._end(local, TaskState.FAILED, error, exit_code=143)
        elif local.dies_at is not None:
            local.container = "ended"
            await self._end(local, TaskState.FAILED, reason(Code.EXITED, exit_code=137), exit_code=137)

    async def _interrupted(self, local: LocalTask) -> None:
        """Return when the container is killed, or the managers stop the task."""
        while local.dies_at is None and local.task.desired_state < TaskState.SHUTDOWN:
            await self._wait_for_change(local, None)

    async def _stop(self, local: LocalTask) -> None:
        if local.container == "started":
            stuck = local.task.id in self.stuck
            await asyncio.sleep(STUCK_STOP if stuck else self._rng.uniform(0.05, 3.0))
            self._write(local, "stop")
            local.container = "ended"

    async def _end(self, local: LocalTask, state: TaskState, error: Reason | None = None, **changes) -> None:
        assert terminal(state)
        await written_volumes.check(Assigned(self, local), self)
        self._update_status(local, state=state, reason=error, err=error.text if error else "", **changes)
