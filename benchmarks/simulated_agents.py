"""Many agents in one process, for `benchmarks/scale.py`: they speak the Dispatcher protocol and run nothing.

    python benchmarks/simulated_agents.py CA_PEM JOIN_ADDRESS API_ADDRESS TOKEN

Each agent joins with the token, gets its own certificate, and keeps its own mutual TLS connection with a session,
heartbeats, assignments and stream requests, as a real agent does. It reports a task as RUNNING or SHUTDOWN as soon as
that is desired. Commands are read from standard input as lines of JSON, and each is answered with one line:

    {"do": "join", "count": 1000}                    the agents join, 50 at a time
    {"do": "running", "count": 30000, "seconds": 60} wait until that many RUNNING reports are acknowledged
    {"do": "lose", "count": 10}                      that many nodes stop responding; returns their tasks
    {"do": "react", "count": 50}                     that many tasks fail, one after the other; returns the
                                                     milliseconds from each report to the replacement's arrival
    {"do": "received"}                               bytes of assignments received since the last time, and
                                                     the number of interrupted sessions so far
"""

import asyncio
import gc
import json
import sys
import time
import traceback
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
import grpc.aio

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from pyswarm.api import (
    AssignmentsRequest,
    HeartbeatRequest,
    IssueRequest,
    ListenRequest,
    SessionMessage,
    SessionRequest,
    methods,
)
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import NodeDescription, TaskState
from pyswarm.specs import Platform, Resources
from pyswarm.transport import pki
from pyswarm.transport.rpc import OPTIONS, TLS, Stub, channel
from pyswarm.v1 import api_pb2, objects_pb2

CONCURRENT_JOINS = 50
BATCH = 0.005
"""Seconds that a status report is delayed so that it can be batched with others, as in a real agent."""
MEMORY = 256 << 30
CPUS = 64
DEADLINE = 60.0


@dataclass(slots=True)
class FleetState:
    """The combined state and counters of all agents."""

    running: dict[str, int] = field(default_factory=dict[str, int])
    """Task id -> its agent's number, for the tasks whose RUNNING report the manager has acknowledged."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    arrivals: dict[tuple[str, int], asyncio.Future[float]] = field(
        default_factory=dict[tuple[str, int], asyncio.Future[float]]
    )
    """For each (service id, slot), a future that is set to the arrival time of its next new task."""
    slots: dict[str, tuple[str, int]] = field(default_factory=dict[str, tuple[str, int]])
    received: int = 0
    broken: int = 0
    """The number of interrupted sessions."""


class Agent:
    """The agent of one simulated node."""

    def __init__(self, number: int, fleet_state: FleetState) -> None:
        self.number = number
        self._fleet = fleet_state
        self._states: dict[str, int] = {}
        self._outbox: dict[str, int] = {}
        self._filled = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._dead = False
        self._session = ""
        self._connection: grpc.aio.Channel | None = None
        self._report: Any = None  # Any: grpc's multi-callable

    # ---------------------------------------------------------------------------------------- joining

    async def join(self, ca: bytes, entry: str, api: str, token: str) -> None:
        key = await asyncio.to_thread(pki.new_key)
        csr = pki.create_request(key).decode()
        request = IssueRequest(csr=csr, token=token, addr=self._address)
        async with _own_connection(entry, ca) as connection:
            response = await Stub(connection, DEADLINE).unary(methods.ISSUE, request)
        self._connection = channel(f"ipv4:{api}", tls=TLS(ca, response.cert.encode(), key))
        self._report = self._connection.unary_unary(
            "/pyswarm.v1.Dispatcher/UpdateStatus",
            request_serializer=api_pb2.UpdateStatusRequest.SerializeToString,
            response_deserializer=api_pb2.Empty.FromString,
        )
        registered = asyncio.Event()
        self._task = asyncio.create_task(self._run_sessions(self._connection, registered))
        await registered.wait()

    async def _run_sessions(self, connection: grpc.aio.Channel, registered: asyncio.Event) -> None:
        """Run one session after another. The first must succeed; each session that ends later is counted and
        reported."""
        while not self._dead:
            try:
                await self._serve(connection, registered)
            except* (PyswarmError, grpc.aio.AioRpcError, StopAsyncIteration) as group:
                self._fleet.broken += not self._dead
                if not self._dead and self._fleet.broken <= 3:
                    traceback.print_exception(group)
            await asyncio.sleep(0.2)

    async def _serve(self, connection: grpc.aio.Channel, registered: asyncio.Event) -> None:
        stub = Stub(connection, DEADLINE)
        request = SessionRequest(
            description=self._description(), addr=self._address, data_path_addr=self._address
        )
        messages = stub.stream(methods.SESSION, request)
        first = await anext(messages)
        self._session = first.session_id
        registered.set()
        for id, state in self._states.items():
            self._put(id, state)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow(messages))
            group.create_task(self._send_heartbeats(stub, first.heartbeat_period))
            group.create_task(self._listen(stub))
            group.create_task(self._assignments(connection))
            group.create_task(self._send_reports())

    @property
    def _address(self) -> str:
        return f"10.{self.number // 62500}.{self.number // 250 % 250}.{self.number % 250 + 1}"

    def _description(self) -> NodeDescription:
        return NodeDescription(
            hostname=f"sim{self.number:05d}",
            platform=Platform(architecture="x86_64", os="linux"),
            resources=Resources(nano_cpus=CPUS * 10**9, memory=MEMORY),
        )

    async def _follow(self, messages: AsyncIterator[SessionMessage]) -> None:
        async for _ in messages:
            pass
        raise Unavailable("the manager ended the session")

    async def _send_heartbeats(self, stub: Stub, period: float) -> None:
        await asyncio.sleep(period * (self.number % 100) / 100)
        while not self._dead:
            response = await stub.unary(methods.HEARTBEAT, HeartbeatRequest(session_id=self._session))
            await asyncio.sleep(response.period * 0.95)

    async def _listen(self, stub: Stub) -> None:
        async for _ in stub.stream(methods.LISTEN, ListenRequest(session_id=self._session)):
            pass

    def kill(self) -> int:
        """Simulate the machine's death: the agent stops sending without notice. Returns how many tasks it ran."""
        self._dead = True
        lost = [id for id in self._states if self._fleet.running.get(id) == self.number]
        for id in lost:
            del self._fleet.running[id]
        return len(lost)

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        if self._connection is not None:
            await self._connection.close(None)

    # -------------------------------------------------------------------------------------------- tasks

    async def _assignments(self, connection: grpc.aio.Channel) -> None:
        call = connection.unary_stream(
            "/pyswarm.v1.Dispatcher/WatchAssignments",
            request_serializer=_encoded,
            response_deserializer=bytes,
        )(AssignmentsRequest(session_id=self._session))
        async for data in call:
            now = time.perf_counter()
            self._fleet.received += len(data)
            if not self._dead:
                self._apply(objects_pb2.Assignments.FromString(data), now)

    def _apply(self, message: Any, now: float) -> None:  # Any: a generated protobuf class
        for task in message.tasks:
            if task.id not in self._states:
                self._arrived(task, now)
            desired = task.desired_state if task.HasField("desired_state") else int(TaskState.RUNNING)
            state = self._states[task.id]
            if state <= desired:
                wanted = min(desired, int(TaskState.RUNNING))
                if desired > TaskState.RUNNING:
                    wanted = int(TaskState.SHUTDOWN)
                if wanted > state and state <= TaskState.RUNNING:
                    self._put(task.id, wanted)
        for id in message.removed_tasks:
            self._states.pop(id, None)
            self._fleet.running.pop(id, None)
            self._fleet.slots.pop(id, None)

    def _arrived(self, task: Any, now: float) -> None:  # Any: a generated protobuf class
        self._states[task.id] = int(TaskState.ASSIGNED)
        slot = (task.service_id, task.slot)
        self._fleet.slots[task.id] = slot
        waiting = self._fleet.arrivals.pop(slot, None)
        if waiting is not None:
            waiting.set_result(now)

    def _put(self, task_id: str, state: int) -> None:
        self._states[task_id] = state
        self._outbox[task_id] = state
        self._filled.set()

    def fail(self, task_id: str) -> None:
        self._fleet.running.pop(task_id, None)
        self._put(task_id, int(TaskState.FAILED))

    async def _send_reports(self) -> None:
        while True:
            await self._filled.wait()
            if TaskState.FAILED not in self._outbox.values():
                await asyncio.sleep(BATCH)
            batch, self._outbox = self._outbox, {}
            self._filled.clear()
            await self._report(self._message(batch), timeout=DEADLINE)
            for id, state in batch.items():
                if state == TaskState.RUNNING and not self._dead:
                    self._fleet.running[id] = self.number
                elif state > TaskState.RUNNING:
                    self._fleet.running.pop(id, None)
            self._fleet.changed.set()

    def _message(self, batch: Mapping[str, int]) -> Any:  # Any: a generated protobuf class
        message: Any = api_pb2.UpdateStatusRequest(session_id=self._session)
        now = time.time()
        for id, state in batch.items():
            update = message.updates.add(task_id=id)
            update.status.state = state
            update.status.timestamp = now
            update.status.message = "simulated"
            if state == TaskState.RUNNING:
                update.status.container_id = id
                update.status.started_at = update.status.running_since = now
            elif state == TaskState.FAILED:
                update.status.err = "task: non-zero exit (1)"
                update.status.exit_code = 1
                update.status.finished_at = now
        return message


def _encoded(request: AssignmentsRequest) -> bytes:
    return api_pb2.AssignmentsRequest(session_id=request.session_id).SerializeToString()


def _own_connection(entry: str, ca: bytes) -> grpc.aio.Channel:
    """Open a separate connection to the join port for each agent, as real machines would, although all share one
    process."""
    options = (
        *OPTIONS,
        ("grpc.ssl_target_name_override", TLS(ca).name),
        ("grpc.use_local_subchannel_pool", 1),
    )
    return grpc.aio.secure_channel(f"ipv4:{entry}", grpc.ssl_channel_credentials(ca), options=options)


class Fleet:
    """All agents, and the commands to them."""

    def __init__(self, ca: bytes, entry: str, api: str, token: str) -> None:
        self._ca, self._entry, self._api, self._token = ca, entry, api, token
        self._fleet = FleetState()
        self._agents: list[Agent] = []
        self._lost = 0

    async def join(self, count: int) -> dict[str, object]:
        slots = asyncio.Semaphore(CONCURRENT_JOINS)

        async def join_one(agent: Agent) -> None:
            async with slots:
                await agent.join(self._ca, self._entry, self._api, self._token)

        new = [Agent(number, self._fleet) for number in range(len(self._agents), len(self._agents) + count)]
        self._agents += new
        await asyncio.gather(*map(join_one, new))
        return {"agents": len(self._agents)}

    async def running(self, count: int, seconds: float) -> dict[str, object]:
        end = time.monotonic() + seconds
        while len(self._fleet.running) != count:
            self._fleet.changed.clear()
            try:
                async with asyncio.timeout_at(end):
                    await self._fleet.changed.wait()
            except TimeoutError:
                break
        return {"running": len(self._fleet.running), "ok": len(self._fleet.running) == count}

    async def lose(self, count: int) -> dict[str, object]:
        victims = self._agents[self._lost : self._lost + count]
        self._lost += len(victims)
        return {"tasks": sum(agent.kill() for agent in victims)}

    async def react(self, count: int) -> dict[str, object]:
        milliseconds: list[float] = []
        gc.collect()
        gc.freeze()  # this program's garbage collection pauses must not count as the manager's
        step = max(1, len(self._fleet.running) // count)
        for task_id in list(self._fleet.running)[::step][:count]:
            slot = self._fleet.slots[task_id]
            arrival = self._fleet.arrivals[slot] = asyncio.get_running_loop().create_future()
            agent = self._agents[self._fleet.running[task_id]]
            start = time.perf_counter()
            agent.fail(task_id)
            async with asyncio.timeout(DEADLINE):
                milliseconds.append((await arrival - start) * 1000)
            await asyncio.sleep(0.1)
        return {"milliseconds": milliseconds}

    async def received(self) -> dict[str, object]:
        received, self._fleet.received = self._fleet.received, 0
        return {"bytes": received, "broken": self._fleet.broken}

    async def execute(self, line: str) -> dict[str, object]:
        command = json.loads(line)
        return await getattr(self, command.pop("do"))(**command)

    async def close(self) -> None:
        await asyncio.gather(*(agent.close() for agent in self._agents))


async def main() -> None:
    ca, entry, api, token = sys.argv[1:]
    fleet = Fleet(Path(ca).read_bytes(), entry, api, token)
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    while line := await lines.readline():
        print(json.dumps(await fleet.execute(line.decode())), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
