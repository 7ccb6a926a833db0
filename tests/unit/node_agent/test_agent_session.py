"""The agent's session against a real server: registration, resends, lost assignments, failed stream requests."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import grpc.aio
import pytest

from node_agent.description import subnets_differ
from node_agent.description_reports import DescriptionReports
from node_agent.manager_connection import ManagerConnection
from node_agent.report_stream import ReportStream
from node_agent.session import lifecycle, tasks
from node_agent.session.lifecycle import Registration, Session, SessionListener
from node_agent.session.requests import Inputs, RequestServer
from node_agent.session.tasks import Outbox, TaskSync
from pyswarm.api import (
    AnswerInput,
    AnswerMessage,
    AssignmentsRequest,
    Demand,
    Empty,
    HeartbeatRequest,
    HeartbeatResponse,
    ListenRequest,
    NodeCommand,
    NodeReply,
    SessionMessage,
    SessionRequest,
    UpdateStatusRequest,
)
from pyswarm.errors import NotFound, PyswarmError, Unavailable
from pyswarm.objects import Assignments, NodeDescription, TaskState, TaskStatus, TaskStatusUpdate
from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport.rpc import SERVER_OPTIONS, TLS, Peer, add_servicer, channel
from tests.servicers import faked
from tests.unit.timing import DEADLINE, NEVER


@dataclass
class Manager:
    """A dispatcher whose responses are set by the test."""

    sessions: int = 0
    descriptions: list[NodeDescription] = field(default_factory=list[NodeDescription])
    reports: list[TaskStatusUpdate] = field(default_factory=list[TaskStatusUpdate])
    applied: list[int] = field(default_factory=list[int])
    assignments: Sequence[Assignments] = (Assignments(),)
    demands: asyncio.Queue[Demand] = field(default_factory=asyncio.Queue[Demand])
    answers: asyncio.Queue[AnswerMessage | None] = field(default_factory=asyncio.Queue[AnswerMessage | None])
    managers: tuple[str, ...] = ()
    refuse: int = 0
    refusal: type[Exception] = Unavailable
    empty: int = 0
    inputs: int = 0
    registering: Callable[[], None] = lambda: None
    """Called while a node registers."""
    issuers: list[str] = field(default_factory=list[str])
    """The certificate issuers that nodes have reported."""
    shutdown_notices: list[str] = field(default_factory=list[str])
    """The shutdown notices that nodes have sent."""
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def note(self) -> None:
        async with self.changed:
            self.changed.notify_all()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with self.changed:
            await self.changed.wait_for(condition)

    async def session(self, request: SessionRequest, peer: Peer) -> AsyncIterator[SessionMessage]:
        if self.empty:
            self.empty -= 1
            return
        self.sessions += 1
        self.issuers.append(request.description.certificate_issuer)
        self.descriptions.append(request.description)
        self.registering()
        if request.going_down:
            self.shutdown_notices.append("going down")
        yield SessionMessage(
            session_id=str(self.sessions),
            heartbeat_period=0.05,
            managers=self.managers,
        )
        await self.note()
        await asyncio.Event().wait()

    async def heartbeat(self, request: HeartbeatRequest, peer: Peer) -> HeartbeatResponse:
        if int(request.session_id) != self.sessions:
            raise NotFound("register again")
        return HeartbeatResponse(period=0.05)

    async def watch_assignments(self, request: AssignmentsRequest, peer: Peer) -> AsyncIterator[Assignments]:
        for assignment in self.assignments:
            yield assignment
        self.assignments = (Assignments(),)
        await asyncio.Event().wait()

    async def update_status(self, request: UpdateStatusRequest, peer: Peer) -> Empty:
        if self.refuse:
            self.refuse -= 1
            raise self.refusal("not now")
        self.reports += request.updates
        if request.description is not None:
            self.descriptions.append(request.description)
        if request.applied:
            self.applied.append(request.applied)
        await self.note()
        return Empty()

    async def listen(self, request: ListenRequest, peer: Peer) -> AsyncIterator[Demand]:
        while True:
            yield await self.demands.get()

    async def answer(self, messages: AsyncIterator[AnswerMessage], peer: Peer) -> AsyncIterator[AnswerInput]:
        for _ in range(self.inputs):
            yield AnswerInput(command=NodeCommand(data=b"x"))
        async for message in messages:
            await self.answers.put(message)
        await self.answers.put(None)

    async def leave(self, request: Empty, peer: Peer) -> Empty:
        assert self.shutdown_notices, "a session ends without leaving the cluster"
        self.shutdown_notices.append("left")
        return Empty()

    async def fetch_image(self, request: Any, peer: Peer) -> AsyncIterator[Any]:
        raise NotFound("none")
        yield

    async def fetch_bundle(self, request: Any, peer: Peer) -> Any:
        raise NotFound("none")

    async def docker_socket(self, messages: Any, peer: Peer) -> AsyncIterator[Any]:
        raise NotFound("none")
        yield


def _update(task_id: str, state: TaskState) -> TaskStatusUpdate:
    return TaskStatusUpdate(task_id=task_id, status=TaskStatus(state=state))


class Worker:
    def __init__(self) -> None:
        self.applied: asyncio.Queue[Assignments] = asyncio.Queue()

    async def apply(self, assignments: Assignments) -> bool:
        self.applied.put_nowait(assignments)
        return assignments.removed_networks != ("stuck",)

    def statuses(self) -> Sequence[TaskStatusUpdate]:
        return (_update("held", TaskState.RUNNING),)


class Answerer:
    async def answer(
        self, demand: Demand, inputs: AsyncIterator[AnswerInput]
    ) -> AsyncIterator[AnswerMessage]:
        verb = demand.command.verb if demand.command is not None else ""
        if verb == "fail":
            raise PyswarmError("it failed")
        yield AnswerMessage(reply=NodeReply(kind="result", text=verb))


@dataclass
class Source:
    descriptions: DescriptionReports
    own: str

    def saved_managers(self) -> Sequence[str]:
        return ["m1"]

    def local_manager(self) -> str:
        return self.own

    async def prepare(self, manager: str) -> Registration:
        description = await self.descriptions.for_registration()
        request = SessionRequest(description=description, addr="10.0.0.2", api_addr=self.own)
        return Registration((manager,), TLS(b""), request)


@dataclass
class Rig:
    manager: Manager
    worker: Worker
    outbox: Outbox
    registered: list[str]
    connection: ManagerConnection
    descriptions: DescriptionReports
    session: Session
    run: asyncio.Task[None]


@asynccontextmanager
async def running_agent(
    path: Path,
    monkeypatch: pytest.MonkeyPatch,
    manager: Manager,
    own: str = "",
    answers: str = "",
    describe: Callable[[], NodeDescription] = NodeDescription,
    reports: Sequence[ReportStream] = (),
) -> AsyncGenerator[Rig]:
    """Run an agent session. `own` is the address that this node's manager advertises. If `answers` is set, only that
    address responds."""
    server = grpc.aio.server(options=SERVER_OPTIONS)
    server.add_insecure_port(f"unix:{path}/manager")
    add_servicer(
        server, "Dispatcher", faked("Dispatcher", manager), lambda context: Peer("worker", "w1", "c1")
    )
    await server.start()

    def local(target: str, tls: TLS) -> grpc.aio.Channel:
        return channel(f"unix:{path}/{'manager' if answers in target else 'nobody'}")

    monkeypatch.setattr(lifecycle, "channel", local)
    monkeypatch.setattr(lifecycle, "BACKOFF_MIN", 0.01)
    for name in ("RPC_TIMEOUT", "HEARTBEAT_TIMEOUT", "SHUTDOWN_ACK_TIMEOUT", "MANAGER_TIMEOUT"):
        monkeypatch.setattr(lifecycle, name, NEVER)
    worker, outbox, registered = Worker(), Outbox(), list[str]()

    connection = ManagerConnection(SystemClock())
    descriptions = DescriptionReports(lambda: asyncio.sleep(0), describe)
    session = Session(
        connection,
        registration=Source(descriptions, own),
        listener=Mock(
            SessionListener, registered=registered.append, disconnected=lambda: registered.append("")
        ),
        tasks=TaskSync(worker, outbox),
        requests=RequestServer(Answerer()),
        reports=(descriptions.stream, *reports),
        clock=SystemClock(),
    )
    run = asyncio.ensure_future(session.run())
    rig = Rig(manager, worker, outbox, registered, connection, descriptions, session, run)
    try:
        async with asyncio.timeout(DEADLINE):
            yield rig
    finally:
        rig.run.cancel()
        await asyncio.wait({rig.run})
        await server.stop(None)


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """`async with agent(manager) as rig` runs a session with that manager."""
    return partial(running_agent, tmp_path, monkeypatch)


async def test_the_session_can_be_cancelled_while_its_manager_stops(
    agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This happens when the machine shuts down."""

    errors = [Unavailable("the manager has ended")]

    async def ends_badly(connection: ManagerConnection) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            if errors:
                raise errors.pop()

    monkeypatch.setattr(ManagerConnection, "fail_on_reconnect", ends_badly)
    async with agent(Manager()) as rig:
        await rig.worker.applied.get()
        rig.run.cancel()
        await asyncio.wait({rig.run})
        assert rig.run.cancelled()


async def test_the_agent_registers_reports_its_tasks_and_applies_its_assignments(agent) -> None:
    async with agent(Manager()) as rig:
        assert (await rig.worker.applied.get()).complete
        await rig.manager.until(lambda: bool(rig.manager.reports))
        assert [u.task_id for u in rig.manager.reports] == ["held"]
        assert rig.registered == ["m1"]


async def test_after_a_lost_session_the_other_managers_are_tried_first(
    agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Connecting to a dead machine takes seconds to time out, and the next leader would mark this node down
    meanwhile."""
    monkeypatch.setattr(lifecycle, "MIN_STABLE_SESSION", 0.0)
    async with agent(Manager(managers=("m1", "m2"), refuse=1, refusal=NotFound)) as rig:
        await rig.manager.until(lambda: bool(rig.manager.reports))
        assert rig.registered == ["m1", "", "m2"]


async def test_sessions_that_fail_immediately_are_retried_with_a_delay(
    agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lifecycle, "MIN_STABLE_SESSION", 60.0)
    async with agent(Manager(managers=("m1", "m2"), refuse=2, refusal=NotFound), own="own:1") as rig:
        await rig.manager.until(lambda: bool(rig.manager.reports))
        assert list(filter(None, rig.registered)) == ["m1", "own:1", "127.0.0.1:1"]


async def test_an_agent_reaches_its_own_manager_on_loopback_if_the_advertised_address_is_gone(agent) -> None:
    async with agent(Manager(), own="10.0.0.2:2378", answers="127.0.0.1:2378") as rig:
        await rig.worker.applied.get()
        assert rig.registered[-1] == "127.0.0.1:2378"


async def test_a_machine_that_shuts_down_notifies_the_manager_and_does_not_reconnect(agent) -> None:
    async with agent(Manager()) as rig:
        await rig.worker.applied.get()
        await rig.session.announce_shutdown()
        assert (rig.manager.sessions, rig.manager.shutdown_notices) == (2, ["going down"])
        rig.outbox.put(_update("t1", TaskState.SHUTDOWN))
        await rig.session.leave()
        assert "t1" in [u.task_id for u in rig.manager.reports]
        await rig.run
        assert (rig.manager.sessions, rig.manager.shutdown_notices) == (2, ["going down", "left"])


async def test_a_description_that_changes_during_registration_is_reported_afterwards(agent) -> None:
    """For example, the certificate is renewed meanwhile. No later event would report that change."""
    manager, issuer = Manager(), ["old"]
    async with agent(manager, describe=lambda: NodeDescription(certificate_issuer=issuer[0])) as rig:

        def renewed() -> None:
            if issuer == ["old"]:
                issuer[0] = "new"
                rig.connection.reconnect()

        manager.registering = renewed
        await manager.until(lambda: manager.sessions == 2)
        assert manager.issuers == ["old", "new"]
        await rig.worker.applied.get()
        assert rig.descriptions.reported == NodeDescription(certificate_issuer="new")


async def test_a_changed_description_keeps_the_session(agent) -> None:
    manager, facts = Manager(), [NodeDescription()]
    async with agent(manager, describe=lambda: facts[-1]) as rig:
        await rig.worker.applied.get()
        facts.append(NodeDescription(subnets=("10.8.0.0/24",)))
        rig.descriptions.update()
        await manager.until(lambda: manager.descriptions == facts)
        assert manager.sessions == 1


async def test_each_session_starts_a_report_stream_and_closes_it(agent) -> None:
    manager, events = Manager(refuse=2), asyncio.Queue()

    async def stream(session: SessionMessage):
        try:
            yield UpdateStatusRequest(session_id=session.session_id, applied=int(session.session_id))
            events.put_nowait(f"stored {manager.applied}")
            await asyncio.Event().wait()
        finally:
            events.put_nowait("closed")

    async with agent(manager, reports=[stream]) as rig:
        assert await events.get() == "stored [1]"
        rig.connection.reconnect()
        assert [await events.get(), await events.get()] == ["closed", "stored [1, 2]"]


def test_a_new_subnet_is_reported_unless_it_belongs_to_a_lab() -> None:
    lan = ("192.168.1.0/24",)
    assert subnets_differ(lan, (*lan, "10.8.0.0/24"))
    assert subnets_differ((*lan, "fd00::/64"), lan)
    assert not subnets_differ(lan, (*lan, "198.18.97.0/24"))


async def test_a_gap_in_the_assignments_begins_a_new_session(agent) -> None:
    lost = (Assignments(), Assignments(complete=False, sequence=2))
    async with agent(Manager(assignments=lost)) as rig:
        await rig.manager.until(lambda: rig.manager.sessions == 2)
        applied = [await rig.worker.applied.get() for _ in range(2)]
        assert all(a.complete for a in applied), "assignments after the gap were not applied"


async def test_tables_are_acknowledged_on_request_once_they_are_applied(agent) -> None:
    messages = (
        Assignments(),
        Assignments(complete=False, sequence=1, acknowledge=1),
        Assignments(complete=False, sequence=2, acknowledge=2, removed_networks=("stuck",)),
        Assignments(complete=False, sequence=3),
        Assignments(complete=False, sequence=4, acknowledge=4),
    )
    async with agent(Manager(assignments=messages)) as rig:
        await rig.manager.until(lambda: 4 in rig.manager.applied)
        assert rig.manager.applied == [1, 4]


async def test_a_status_report_is_resent_until_a_manager_receives_it(agent) -> None:
    async with agent(Manager(managers=("m1", "m2"), refuse=2)) as rig:
        rig.outbox.put(_update("t1", TaskState.FAILED))
        await rig.manager.until(lambda: any(u.task_id == "t1" for u in rig.manager.reports))
        assert rig.manager.sessions == 1, "a new session would end running builds"


async def test_a_session_that_fails_during_registration_is_retried(agent) -> None:
    async with agent(Manager(empty=2)) as rig:
        await rig.manager.until(lambda: rig.manager.sessions == 1)
        assert not rig.run.done()


async def test_a_failed_stream_request_does_not_end_the_session(agent) -> None:
    async with agent(Manager()) as rig:
        manager = rig.manager
        await manager.until(lambda: manager.sessions == 1)
        for verb in ("fail", "works"):
            manager.demands.put_nowait(Demand(id=verb, command=NodeCommand(verb=verb)))
        found: list[str] = []
        while "works" not in found:
            message = await manager.answers.get()
            if message is not None and message.reply is not None:
                found.append(message.reply.text)
        assert manager.sessions == 1


async def test_unread_input_does_not_keep_a_response_open(agent) -> None:
    async with agent(Manager(inputs=500)) as rig:
        await rig.manager.until(lambda: rig.manager.sessions == 1)
        rig.manager.demands.put_nowait(Demand(id="x", command=NodeCommand(verb="works")))
        while await rig.manager.answers.get() is not None:
            pass


async def test_inputs_are_bounded_ordered_and_closed_from_either_end() -> None:
    inputs = Inputs(size=2)
    messages = [AnswerInput(command=NodeCommand(verb=v)) for v in "abc"]
    for message in messages[:2]:
        await inputs.put(message)
    third = asyncio.ensure_future(inputs.put(messages[2]))
    await asyncio.sleep(0)
    assert not third.done(), "the writer blocks until the reader catches up"
    assert await anext(inputs) == messages[0]
    await third
    inputs.close()
    await inputs.put(messages[0])  # dropped
    assert [message async for message in inputs] == messages[1:]


async def test_closing_the_inputs_unblocks_a_waiting_writer() -> None:
    inputs = Inputs(size=1)
    await inputs.put(AnswerInput())
    waiting = asyncio.ensure_future(inputs.put(AnswerInput()))
    await asyncio.sleep(0)
    inputs.close()
    await waiting


@pytest.mark.virtual_time
async def test_the_outbox_keeps_the_last_status_and_what_changed_meanwhile() -> None:
    outbox = Outbox()
    outbox.put(_update("t", TaskState.PREPARING))
    outbox.put(_update("t", TaskState.STARTING))
    batch = await outbox.batch()
    assert [u.status.state for u in batch] == [TaskState.STARTING]
    outbox.put(_update("t", TaskState.RUNNING))
    outbox.confirm(batch)
    assert [u.status.state for u in await outbox.batch()] == [TaskState.RUNNING]
    outbox.confirm(await outbox.batch())
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.02):
            await outbox.batch()


@pytest.mark.parametrize("state", [TaskState.READY, TaskState.FAILED, TaskState.SHUTDOWN])
@pytest.mark.virtual_time
async def test_a_status_that_the_managers_wait_for_is_not_held_back(state, monkeypatch) -> None:
    monkeypatch.setattr(tasks, "INTERMEDIATE_BATCH", 3600.0)
    outbox = Outbox()
    outbox.put(_update("starting", TaskState.STARTING))
    outbox.put(_update("awaited", state))
    async with asyncio.timeout(10):
        assert _update("awaited", state) in await outbox.batch()


@pytest.mark.virtual_time
async def test_tasks_that_start_together_are_reported_together(monkeypatch) -> None:
    monkeypatch.setattr(tasks, "INTERMEDIATE_BATCH", 3600.0)
    outbox = Outbox()
    batch = asyncio.ensure_future(outbox.batch())
    for state in (TaskState.READY, TaskState.STARTING):
        outbox.put(_update("t1", state))
        outbox.put(_update("t2", state))
    for task_id in ("t1", "t2"):
        await asyncio.sleep(0.02)
        assert not batch.done()
        outbox.put(_update(task_id, TaskState.RUNNING))
    assert await batch == (_update("t1", TaskState.RUNNING), _update("t2", TaskState.RUNNING))


@pytest.mark.virtual_time
async def test_a_task_that_is_slow_to_start_holds_others_back_only_briefly() -> None:
    outbox = Outbox()
    outbox.put(_update("slow", TaskState.STARTING))
    outbox.confirm(await outbox.batch())
    outbox.put(_update("quick", TaskState.RUNNING))
    async with asyncio.timeout(10):
        assert await outbox.batch() == (_update("quick", TaskState.RUNNING),)


@pytest.mark.virtual_time
async def test_a_status_that_is_not_urgent_is_sent_with_the_next_urgent_one(monkeypatch) -> None:
    monkeypatch.setattr(tasks, "INTERMEDIATE_BATCH", 3600.0)
    outbox = Outbox()
    outbox.put(_update("t1", TaskState.PREPARING))
    batch = asyncio.ensure_future(outbox.batch())
    for state in (TaskState.STARTING, TaskState.RUNNING):
        await asyncio.sleep(0.02)
        assert not batch.done()
        outbox.put(_update("t2", state))
    assert [(u.task_id, u.status.state) for u in await batch] == [
        ("t1", TaskState.PREPARING),
        ("t2", TaskState.RUNNING),
    ]
    outbox.put(TaskStatusUpdate(task_id="t1", status=TaskStatus(state=TaskState.STARTING, started_at=1.0)))
    assert len(await outbox.batch()) == 2, (
        "a start is urgent even before the task is healthy: dependents may wait for it"
    )


async def test_bulk_data_has_its_own_connection(agent, tmp_path: Path) -> None:
    def count_sockets() -> int:
        return Path("/proc/net/unix").read_text().count(f"{tmp_path}/manager")

    async with agent(Manager()) as rig:
        await rig.worker.applied.get()
        before = count_sockets()
        rig.manager.demands.put_nowait(Demand(id="copy"))
        await rig.manager.answers.get()
        assert count_sockets() == before + 1
