"""A simulated node: the agent's real decision logic over fake containers.

A container's image name decides its behavior: `ok` runs forever, `slow` takes ten seconds to start, `crash` exits with
1 soon after it starts, `late` does so after half a minute, `flaky` does so occasionally, `job` exits with 0, `missing`
cannot be pulled, and the pull of `stuck` never ends.
"""

import asyncio
import contextlib
import random
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from typing import Literal

from manager.dispatcher.service import Dispatcher
from node_agent.interfaces import Exit
from node_agent.session.tasks import Outbox
from node_agent.tables import Tables
from node_agent.task.lifecycle import Step, advance, exit_error, exit_state, next_step
from pyswarm.api import (
    AssignmentsRequest,
    HeartbeatRequest,
    SessionMessage,
    SessionRequest,
    UpdateStatusRequest,
)
from pyswarm.errors import NotFound, PyswarmError, Unavailable
from pyswarm.objects import (
    Assignments,
    NodeDescription,
    PreflightResult,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
    terminal,
)
from pyswarm.plumbing.clock import Clock
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport.rpc import Peer

RPC_TIMEOUT = 5.0


async def cancel_all(tasks: Sequence[asyncio.Task[None]]) -> None:
    """Cancel the tasks and wait until they have ended, ignoring their results."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
    for task in tasks:
        if not task.cancelled():
            task.exception()


@dataclass(slots=True)
class NetworkQuality:
    """The network's faults: probabilities per message, and the longest delay in seconds."""

    delay: float = 0.02
    lose: float = 0.0
    duplicate: float = 0.0


@dataclass(slots=True)
class LocalTask:
    """A task on its node."""

    task: Task
    status: TaskStatus
    container: Literal["absent", "started", "ended"] = "absent"
    prepared: bool = False
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    supervisor: asyncio.Task[None] | None = None
    dies_at: float | None = None
    exit_code: int = 0


class Agent:
    """One node's agent and containers, connected to the current leader."""

    def __init__(
        self,
        node_id: str,
        description: NodeDescription,
        leader: Callable[[], Dispatcher | None],
        serves: Callable[[Dispatcher], bool],
        clock: Clock,
        rng: random.Random,
        network: NetworkQuality,
        fail: Callable[[BaseException], None],
    ) -> None:
        self.node_id = node_id
        self.description = description
        self.boot_id = ""
        self._leader = leader
        self._serves = serves
        self._clock = clock
        self._rng = rng
        self._network = network
        self._fail = fail
        self.started: Callable[[Task, str], None] = lambda task, node_id: None
        """Called for each container that starts."""
        self.finds_database: Callable[[Task], bool | None] = lambda task: None
        """Looks into the volumes of each task that is prepared."""
        self.completed: Callable[[str], None] = lambda task_id: None
        """Called for each container that exits with 0."""
        self.partitioned = False
        """Whether no message gets through (a partition, or an agent that hangs)."""
        self.tasks_by_id: dict[str, LocalTask] = {}
        self.tables = Tables()
        self._outbox = Outbox()
        self._session: asyncio.Task[None] | None = None

    # ------------------------------------------------------------------------------------ power

    @property
    def up(self) -> bool:
        return self._session is not None

    def start(self) -> None:
        assert self._session is None
        self._outbox = Outbox()
        self._session = self._spawn(self._run())

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Start an asyncio task whose errors fail the simulation."""
        task = asyncio.get_running_loop().create_task(work)

        def ended(task: asyncio.Task[None]) -> None:
            error = None if task.cancelled() else task.exception()
            if error is not None:
                self._fail(error)

        task.add_done_callback(ended)
        return task

    def crash(self) -> None:
        """Simulate a power failure: the agent, its in-memory state and the containers are gone."""
        if self._session is not None:
            self._session.cancel()
            self._session = None
        for local in self.tasks_by_id.values():
            if local.supervisor is not None:
                local.supervisor.cancel()
        self.tasks_by_id.clear()

    def running(self) -> list[Task]:
        """Tasks whose container runs."""
        return [local.task for local in self.tasks_by_id.values() if local.container == "started"]

    def kill_container(self, task_id: str) -> None:
        local = self.tasks_by_id.get(task_id)
        if local is not None and local.container == "started":
            local.dies_at, local.exit_code = self._clock.now(), 137
            local.changed.set()

    # ------------------------------------------------------------------------------------ the session

    async def _run(self) -> None:
        while True:
            dispatcher = self._leader()
            if dispatcher is not None:
                with contextlib.suppress(PyswarmError, TimeoutError):
                    await self._serve(dispatcher)
            await asyncio.sleep(self._rng.uniform(0.2, 1.0))

    async def _serve(self, dispatcher: Dispatcher) -> None:
        peer = Peer("worker", self.node_id)
        address = str(IPv4Address("10.0.0.0") + zlib.crc32(self.node_id.encode()) % 2**24)
        request = SessionRequest(
            description=self.description,
            addr=address,
            data_path_addr=address,
            boot_id=self.boot_id,
            running_tasks=tuple(t.id for t in self.running() if t.desired_state < TaskState.SHUTDOWN),
        )
        messages = dispatcher.session(request, peer)
        first = await self._send(dispatcher, lambda: anext(messages))
        for local in self.tasks_by_id.values():
            self._outbox.put(TaskStatusUpdate(task_id=local.task.id, status=local.status))
        parts = [self._watch(messages), *self._session_parts(dispatcher, first, peer)]
        tasks = [asyncio.get_running_loop().create_task(part) for part in parts]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_all(tasks)

    def _session_parts(self, dispatcher: Dispatcher, first: SessionMessage, peer: Peer) -> list[Coroutine]:
        """Return what runs during a session. The first part that ends, ends the session."""
        return [
            self._send_heartbeats(dispatcher, first.session_id, peer, first.heartbeat_period),
            self._assignments(dispatcher, first.session_id, peer),
            self._report(dispatcher, first.session_id, peer),
        ]

    async def _send[T](
        self, dispatcher: Dispatcher, call: Callable[[], Awaitable[T]], duplicate: bool = False
    ) -> T:
        """Send one request over the simulated network. It may be delayed, duplicated, or lost before or after it is
        processed."""
        await asyncio.sleep(self._rng.uniform(0.0, self._network.delay))
        if not self._serves(dispatcher):
            raise NotFound("this manager does not lead any more")
        if self.partitioned:
            await asyncio.sleep(RPC_TIMEOUT)
            raise Unavailable("no answer")
        lost = self._rng.random() < self._network.lose
        if lost and self._rng.random() < 0.5:
            await asyncio.sleep(RPC_TIMEOUT)
            raise Unavailable("no answer")
        async with asyncio.timeout(RPC_TIMEOUT):
            answer = await call()
            if duplicate and self._rng.random() < self._network.duplicate:
                self._spawn(self._send_duplicate(dispatcher, call))
        await asyncio.sleep(self._rng.uniform(0.0, self._network.delay))
        if lost or self.partitioned:
            raise Unavailable("no answer")
        return answer

    async def _send_duplicate(self, dispatcher: Dispatcher, call: Callable[[], Awaitable[object]]) -> None:
        """Deliver a duplicate of a message, after others that were sent later."""
        await asyncio.sleep(self._rng.uniform(0.0, 10.0))
        if self._serves(dispatcher):
            with contextlib.suppress(PyswarmError, TimeoutError):
                async with asyncio.timeout(RPC_TIMEOUT):
                    await call()

    async def _watch(self, messages: AsyncIterator[SessionMessage]) -> None:
        async for _ in messages:
            pass

    async def _send_heartbeats(self, dispatcher: Dispatcher, session: str, peer: Peer, period: float) -> None:
        failures = 0
        while True:
            await asyncio.sleep(period * self._rng.uniform(0.9, 1.0))
            request = HeartbeatRequest(session_id=session)
            try:
                await self._send(dispatcher, lambda request=request: dispatcher.heartbeat(request, peer))
                failures = 0
            except Unavailable, TimeoutError:
                failures += 1
                if failures > 2:
                    raise

    async def _assignments(self, dispatcher: Dispatcher, session: str, peer: Peer) -> None:
        stream = dispatcher.watch_assignments(AssignmentsRequest(session_id=session), peer)
        expected = 0
        async for message in stream:
            await asyncio.sleep(self._rng.uniform(0.0, self._network.delay))
            if self.partitioned or message.sequence != expected:
                raise Unavailable("the stream broke")
            expected += 1
            self.apply(message)
            # Only `confirm_routes` is answered: simulated containers stop without draining their connections.
            number = message.acknowledge
            if number and message == Assignments(
                complete=False, sequence=message.sequence, acknowledge=number
            ):
                await dispatcher.update_status(UpdateStatusRequest(session_id=session, applied=number), peer)

    async def _report(self, dispatcher: Dispatcher, session: str, peer: Peer) -> None:
        while True:
            batch = await self._outbox.batch()
            request = UpdateStatusRequest(session_id=session, updates=batch)
            try:
                await self._send(
                    dispatcher,
                    lambda request=request: dispatcher.update_status(request, peer),
                    duplicate=True,
                )
                self._outbox.confirm(batch)
            except Unavailable, TimeoutError:
                await asyncio.sleep(self._rng.uniform(0.1, 0.5))

    # ------------------------------------------------------------------------------------ the tasks

    def apply(self, assignments: Assignments) -> None:
        """Apply the managers' assignments: a complete set or a delta."""
        self.tables.update(assignments)
        assigned = {task.id: task for task in assignments.tasks}
        gone = list(assignments.removed_tasks)
        if assignments.complete:
            gone += [id for id in self.tasks_by_id if id not in assigned]
        for id in gone:
            local = self.tasks_by_id.pop(id, None)
            if local is not None and local.supervisor is not None:
                local.supervisor.cancel()
        for task in assigned.values():
            local = self.tasks_by_id.get(task.id)
            if local is None:
                local = self.tasks_by_id[task.id] = LocalTask(task, task.status)
                local.supervisor = self._spawn(self._supervise(local))
            else:
                local.task = task
                local.changed.set()
        for successor in assignments.successors:
            old = next(
                self.tasks_by_id[task.id] for task in assigned.values() if task.preflight_for == successor.id
            )
            self._preflight(old, successor)

    def _preflight(self, old: LocalTask, successor: Task) -> None:
        """Answer after a pull that takes half a second."""
        image = successor.spec.container.image.partition(":")[0]
        error = reason(Code.IMAGE_UNAVAILABLE, detail="no such image") if image == "missing" else None

        def answer() -> None:
            asked = self.tasks_by_id.get(old.task.id) is old and old.task.preflight_for == successor.id
            if asked and not terminal(old.status.state):
                self._update_status(old, preflight=PreflightResult(task_id=successor.id, error=error))

        if image != "stuck":
            asyncio.get_running_loop().call_later(0.5, answer)

    def _update_status(self, local: LocalTask, **changes: object) -> None:
        now = self._clock.now()
        change = replace(local.status, timestamp=now, **changes)  # type: ignore[arg-type]  # fields by name
        status = advance(local.status, change)
        if status.state == TaskState.RUNNING and not status.running_since:
            status = replace(status, running_since=now)
        if terminal(status.state) and not status.finished_at:
            status = replace(status, finished_at=now)
        local.status = status
        self._outbox.put(TaskStatusUpdate(task_id=local.task.id, status=status))

    async def _supervise(self, local: LocalTask) -> None:
        while True:
            step = next_step(local.task.desired_state, local.status.state, local.container, local.prepared)
            if step is Step.CLEAN:
                return
            await self._run_step(local, step)

    async def _run_step(self, local: LocalTask, step: Step) -> None:
        image = local.task.spec.container.image.partition(":")[0]
        if step is Step.ACCEPT:
            self._update_status(local, state=TaskState.ACCEPTED)
        elif step is Step.PREPARE:
            await self._prepare(local, image)
        elif step is Step.HOLD:
            await self._wait_for_change(local, None)
        elif step is Step.START:
            await self._start(local, image)
        elif step is Step.WATCH:
            await self._watch_container(local)
        elif step is Step.STOP:
            if local.container == "started":
                await asyncio.sleep(self._rng.uniform(0.05, 3.0))
                local.container = "ended"
            self._update_status(local, state=TaskState.SHUTDOWN)
        else:
            self._update_status(local, state=TaskState.FAILED, err="container lost")

    async def _wait_for_change(self, local: LocalTask, timeout: float | None) -> None:
        """Wait until the managers change the task, or until `timeout`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await local.changed.wait()
        local.changed.clear()

    async def _prepare(self, local: LocalTask, image: str) -> None:
        self._update_status(local, state=TaskState.PREPARING)
        if image == "stuck":
            await self._wait_for_change(local, None)
            return
        await self._wait_for_change(local, self._rng.uniform(0.05, 1.0))
        if local.task.desired_state > TaskState.COMPLETE:
            return
        if image == "missing":
            error = reason(Code.IMAGE_UNAVAILABLE, detail="no such image")
            self._update_status(local, state=TaskState.REJECTED, reason=error, err=error.text)
            return
        local.prepared = True
        self._update_status(local, state=TaskState.READY, found_database=self.finds_database(local.task))

    async def _start(self, local: LocalTask, image: str) -> None:
        now = self._clock.now()
        self._update_status(local, state=TaskState.STARTING, started_at=now)
        await asyncio.sleep(self._rng.uniform(0.05, 0.5))
        self.started(local.task, self.node_id)
        local.container = "started"
        local.dies_at, local.exit_code = self._planned_exit(image)
        if image == "slow":
            await self._wait_for_change(local, 10.0)
            if local.task.desired_state > TaskState.COMPLETE:
                return
        self._update_status(local, state=TaskState.RUNNING)

    def _planned_exit(self, image: str) -> tuple[float | None, int]:
        now = self._clock.now()
        if image == "crash":
            return now + self._rng.uniform(0.1, 2.0), 1
        if image == "late":
            return now + self._rng.uniform(20.0, 40.0), 1
        if image == "flaky" and self._rng.random() < 0.3:
            return now + self._rng.uniform(0.1, 8.0), 1
        if image == "job":
            return now + self._rng.uniform(0.5, 10.0), 0
        return None, 0

    async def _watch_container(self, local: LocalTask) -> None:
        now = self._clock.now()
        if local.dies_at is None or local.dies_at > now:
            await self._wait_for_change(local, None if local.dies_at is None else local.dies_at - now)
            return
        local.container = "ended"
        if local.exit_code == 0:
            self.completed(local.task.id)
        ended = Exit(code=local.exit_code)
        error = exit_error(ended)
        self._update_status(
            local, state=exit_state(ended), reason=error, err=str(error or ""), exit_code=local.exit_code
        )
