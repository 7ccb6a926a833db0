"""Agent sessions on the leader: registration, heartbeats, grace periods, assignments and status reports."""

import asyncio
from collections.abc import AsyncIterator, Collection
from contextlib import aclosing
from dataclasses import replace
from typing import Any, cast

import pytest

from manager.core.broker import LISTEN_TIMEOUT
from manager.dispatcher import machines
from manager.dispatcher import service as module
from manager.dispatcher.records import merged
from manager.dispatcher.service import SINGLE_NODE_PERIOD
from pyswarm.api import (
    AssignmentsRequest,
    Demand,
    Empty,
    HeartbeatRequest,
    ListenRequest,
    SessionMessage,
    UpdateStatusRequest,
)
from pyswarm.errors import Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import (
    Assignments,
    ContainerStats,
    ManagerStatus,
    Network,
    NetworkAttachment,
    Node,
    NodeAddresses,
    NodeState,
    NodeStatus,
    Secret,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
)
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.specs import ClusterSpec, FileReference, NetworkSpec, SecretSpec
from tests.unit.leader import REQUEST, Leader, leading, node, peer, task
from tests.unit.timing import stall

pytestmark = pytest.mark.virtual_time

READY = replace(node("n1"), status=replace(node("n1").status, state=NodeState.READY))


async def until_down(leader: Leader, node_id: str) -> float:
    """Wait for the commit that declares the node down; returns how long it took."""
    loop = asyncio.get_running_loop()
    begin, down = loop.time(), asyncio.Event()

    def look(revision: int, changes: Any) -> None:
        nodes = [c.after for c in changes if isinstance(c.after, Node)]
        if any(n.id == node_id and n.status.state == NodeState.DOWN for n in nodes):
            down.set()

    leader.controller.observe(look)
    await down.wait()
    return loop.time() - begin


def request_of(node_id: str):
    """Return a registration with the node's own address: that of `REQUEST` for n1."""
    address = f"10.0.0.{int(node_id[1:]) + 1}" if node_id[1:].isdecimal() else REQUEST.addr
    return replace(REQUEST, addr=address, data_path_addr=address)


async def register(leader: Leader, node_id: str) -> tuple[SessionMessage, AsyncIterator[SessionMessage]]:
    """Return the first message and the stream. The session stays connected while the stream is referenced."""
    messages = leader.dispatcher.session(request_of(node_id), peer(node_id))
    return await anext(messages), messages


async def beat(leader: Leader, session: SessionMessage, node_id: str) -> None:
    await leader.dispatcher.heartbeat(HeartbeatRequest(session_id=session.session_id), peer(node_id))


async def update_status(leader: Leader, session: SessionMessage, node_id: str, **fields: Any) -> None:
    request = UpdateStatusRequest(session_id=session.session_id, **fields)
    await leader.dispatcher.update_status(request, peer(node_id))


def assignments(leader: Leader, session: SessionMessage, node_id: str) -> Any:
    request = AssignmentsRequest(session_id=session.session_id)
    return leader.dispatcher.watch_assignments(request, peer(node_id))


async def test_a_description_is_updated_within_the_session_and_checked_like_a_registration() -> None:
    async with leading(objects=[node("n1")]) as leader:
        first, _ = await register(leader, "n1")

        async def describe(subnet: str) -> None:
            description = replace(REQUEST.description, subnets=(subnet,))
            await update_status(leader, first, "n1", description=description)

        await describe("10.8.0.0/24")
        with pytest.raises(Invalid, match="subnets"):
            await describe("no subnet")
        assert (await leader.node("n1")).description.subnets == ("10.8.0.0/24",)
        await beat(leader, first, "n1")


async def test_registration_marks_the_node_ready_and_returns_its_record() -> None:
    async with leading(objects=[node("n1")]) as leader:
        first, _ = await register(leader, "n1")
        assert first.node == await leader.node("n1")
        assert first.node is not None and first.node.status.state == NodeState.READY
        assert (first.heartbeat_period, first.managers) == (SINGLE_NODE_PERIOD, ("10.0.0.1:2378",))


async def test_a_single_node_sends_heartbeats_rarely_until_another_joins() -> None:
    async with leading(objects=[node("n1")]) as leader:
        first, _ = await register(leader, "n1")
        assert first.heartbeat_period == SINGLE_NODE_PERIOD
        await leader.put(node("n2"))
        beat = HeartbeatRequest(session_id=first.session_id)
        assert (await leader.dispatcher.heartbeat(beat, peer("n1"))).period == 0.1


async def test_a_removed_node_cannot_register() -> None:
    async with leading() as leader:
        with pytest.raises(PermissionDenied, match="removed from its cluster"):
            await register(leader, "gone")
        assert not leader.broker.expected("gone")


async def test_errors_name_a_disconnected_node_by_its_hostname() -> None:
    absent = node("n1")
    absent = replace(absent, description=replace(absent.description, hostname="alpha"))
    async with leading(objects=[absent]) as leader:
        with pytest.raises(Unavailable, match="node alpha is not connected"):
            async with leader.broker.ask("n1", Demand(id="")):
                pass


async def test_a_new_session_ends_the_previous_one() -> None:
    async with leading(objects=[node("n1")]) as leader:
        old, messages = await register(leader, "n1")
        new, _ = await register(leader, "n1")
        assert await anext(messages, None) is None
        with pytest.raises(NotFound, match="register with the leader again"):
            await beat(leader, old, "n1")
        await beat(leader, new, "n1")


async def test_a_session_cannot_be_used_by_another_node() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        first, _ = await register(leader, "n1")
        await register(leader, "n2")
        for call in (
            beat(leader, first, "n2"),
            update_status(leader, first, "n2"),
            anext(assignments(leader, first, "n2")),
            anext(leader.dispatcher.listen(ListenRequest(session_id=first.session_id), peer("n2"))),
        ):
            with pytest.raises(NotFound):
                await call


async def test_a_shorter_heartbeat_period_applies_only_once_the_node_knows_it() -> None:
    """A cluster's only node sends heartbeats rarely, so it is in the middle of a long interval when another node
    joins."""
    async with leading(objects=[node("n1")]) as leader:
        first, messages = await register(leader, "n1")
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            await leader.put(replace(node("n2"), manager_status=ManagerStatus(api="10.0.0.2:2378")))
            message = await asyncio.wait_for(anext(messages), 5)
            assert message.heartbeat_period == 0.1
            session = leader.dispatcher._sessions["n1"]  # pyright: ignore[reportPrivateUsage]
            overdue = leader.dispatcher._overdue  # pyright: ignore[reportPrivateUsage]
            assert not overdue(session, session.last_heartbeat + 1.9 * SINGLE_NODE_PERIOD), (
                "the long period still applies"
            )
            assert overdue(session, session.last_heartbeat + 2.1 * SINGLE_NODE_PERIOD)
            await beat(leader, first, "n1")
            assert overdue(session, session.last_heartbeat + 0.3), (
                "the short period applies after a heartbeat"
            )


async def test_an_agent_without_heartbeats_gets_extra_time_while_its_machine_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "RESTART_GRACE", 0.6)
    asked: list[set[str]] = []

    async def answering(hosts: Collection[str]) -> Collection[str]:
        asked.append(set(hosts))
        return {REQUEST.addr}

    async with leading(objects=[node("n1"), node("n2")]) as leader:
        leader.dispatcher._probe_hosts = answering  # pyright: ignore[reportPrivateUsage]
        _, _kept = await register(leader, "n1")
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            assert 0.75 <= await until_down(leader, "n1") < 2, "the extra time is limited"
            assert asked[0] == {REQUEST.addr}
            assert len(asked) < 12, "the machine is probed once per period"
            assert (await leader.node("n1")).status.answers


async def test_the_machine_of_a_down_node_is_probed_until_it_stops_answering(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(machines, "PERIOD", 0.01)
    there = {"10.0.0.7", "10.0.0.8"}
    looks: list[set[str]] = []

    async def answering(hosts: Collection[str]) -> Collection[str]:
        looks.append(set(hosts))
        if len(looks) == 3:
            there.discard("10.0.0.7")
        return there & set(hosts)

    silent = NodeStatus(state=NodeState.DOWN, answers=True, addr="10.0.0.7")
    previous = replace(node("n1"), status=silent)  # a previous leader recorded this state
    async with leading(objects=[previous, node("n2")]) as leader:
        async with (
            run_concurrently(
                machines.MachineProber(leader.controller, answering, lambda node_id: False).run()
            ),
            asyncio.timeout(10),
        ):
            while (await leader.node("n1")).status.answers:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
            assert looks == [{"10.0.0.7"}] * 4, "one failed probe is not enough"
            await leader.put(replace(node("n2"), status=replace(silent, addr="10.0.0.8")))
            while {"10.0.0.8"} not in looks:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
            assert (await leader.node("n2")).status.answers


async def test_an_unreachable_machine_is_recorded_once_the_store_is_available_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(machines, "PERIOD", 0.01)

    async def nobody(hosts: Collection[str]) -> Collection[str]:
        return ()

    silent = replace(node("n1"), status=NodeStatus(state=NodeState.DOWN, answers=True, addr="10.0.0.7"))
    async with leading(objects=[silent]) as leader:
        leader.store.refuse(Unavailable("no answer from etcd in time"))
        async with run_concurrently(
            machines.MachineProber(leader.controller, nobody, lambda node_id: False).run()
        ) as (following,):
            while (await leader.node("n1")).status.answers:
                await until_first(following, timeout=0.005)
                assert not following.done(), "a prober failure would stop the manager"


async def test_a_node_that_has_left_is_down_at_once() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        first, messages = await register(leader, "n1")
        await register(leader, "n2")
        await leader.dispatcher.leave(Empty(), peer("n1"))
        assert await anext(messages, None) is None, "the node's session is closed"
        status = (await leader.node("n1")).status
        assert (status.state, status.message) == (NodeState.DOWN, "it has left the swarm")
        with pytest.raises(NotFound):
            await beat(leader, first, "n1")
        assert (await leader.node("n2")).status.state == NodeState.READY


async def test_a_node_that_shuts_down_is_marked_down_once_its_tasks_have_stopped() -> None:
    async with leading(objects=[node("n1")]) as leader:
        await anext(leader.dispatcher.session(replace(REQUEST, going_down=True), peer("n1")))
        going = await leader.node("n1")
        assert (going.status.state, going.empties) == (NodeState.DISCONNECTED, True)
        await leader.dispatcher.leave(Empty(), peer("n1"))
        status = (await leader.node("n1")).status
        assert (status.state, status.message) == (NodeState.DOWN, "its machine was shut down")
        await register(leader, "n1")
        assert (await leader.node("n1")).status.state == NodeState.READY


async def test_only_a_node_that_misses_heartbeats_is_marked_down() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        _, messages = await register(leader, "n1")
        other, _kept = await register(leader, "n2")

        async def beats() -> None:
            while True:
                await beat(leader, other, "n2")
                await asyncio.sleep(0.05)

        async with run_concurrently(leader.dispatcher.watch_heartbeats(), beats()):
            assert 0.15 <= await until_down(leader, "n1") < 2
            assert await anext(messages, None) is None, "the node's session is closed"
            assert (await leader.node("n2")).status.state == NodeState.READY
            assert (await leader.node("n1")).status.message == "heartbeat failure"


async def test_a_pause_of_the_leader_is_not_counted_against_the_nodes() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        first, _kept = await register(leader, "n1")
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            await asyncio.sleep(0)
            await asyncio.sleep(0.05)
            stall(0.8)
            await asyncio.sleep(0.05)
            await beat(leader, first, "n1")
            await asyncio.sleep(0.1)
            assert (await leader.node("n1")).status.state == NodeState.READY


async def test_a_cut_connection_leaves_time_for_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RESTART_GRACE", 0.4)
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        _, messages = await register(leader, "n1")
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            await cast("Any", messages).aclose()
            assert 0.45 <= await until_down(leader, "n1") < 2


async def test_a_new_leader_waits_longer_for_nodes_that_have_not_registered_yet() -> None:
    async with leading(objects=[READY]) as leader, run_concurrently(leader.dispatcher.watch_heartbeats()):
        assert 0.35 <= await until_down(leader, "n1") < 2


@pytest.mark.parametrize(
    ("answers", "translated", "period", "is_down"),
    [
        pytest.param(False, False, 1.0, True, id="dead machine"),
        pytest.param(True, False, 1.0, False, id="only its manager has stopped"),
        pytest.param(False, True, 1.0, False, id="behind NAT, where no probe tells"),
        pytest.param(False, False, 5.0, False, id="a cluster that tolerates longer silence"),
    ],
)
async def test_a_new_leader_probes_its_predecessor_at_once(answers, translated, period, is_down):
    async def probe(hosts):
        return hosts if answers else ()

    status = NodeStatus(state=NodeState.READY, addr="10.0.0.2")
    former = replace(node("former"), status=status, addresses=NodeAddresses(translated=translated))
    async with leading(objects=[former, replace(node("other"), status=status)]) as leader:
        cluster = leader.controller.state.view.cluster
        await leader.put(replace(cluster, spec=ClusterSpec(heartbeat_period=period)))
        leader.dispatcher._probe_hosts = probe
        async with run_concurrently(leader.dispatcher.watch_heartbeats("former")):
            await asyncio.sleep(0.5 if is_down else 5)
            assert ((await leader.node("former")).status.state == NodeState.DOWN) is is_down
            assert (await leader.node("other")).status.state == NodeState.READY


async def ask(leader, node_id):
    async with leader.broker.ask(node_id, Demand(id="")) as conversation:
        return conversation.demand


async def test_a_request_waits_for_a_node_that_has_not_found_the_new_leader_yet():
    async with leading(objects=[READY]) as leader, run_concurrently(leader.dispatcher.watch_heartbeats()):
        await asyncio.sleep(0.01)
        async with run_concurrently(ask(leader, "n1")) as (asking,):
            await asyncio.sleep(0.1)
            assert not asking.done()
            async with aclosing(leader.broker.listen("n1")) as demands:
                assert await anext(demands) == await asking


async def test_a_request_stops_waiting_when_its_node_is_down():
    async with leading(objects=[READY]) as leader, run_concurrently(leader.dispatcher.watch_heartbeats()):
        await asyncio.sleep(0.01)
        with pytest.raises(Unavailable, match="not connected"):
            async with asyncio.timeout(LISTEN_TIMEOUT / 2):
                await ask(leader, "n1")
        await until_down(leader, "n1")


async def test_a_node_that_returns_while_another_is_being_marked_down_stays_ready() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        _, _kept = await register(leader, "n1")
        _, _also = await register(leader, "n2")
        leader.store.latency = lambda: 0.15  # marking the first node down takes a while
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            down = asyncio.ensure_future(until_down(leader, "n1"))
            await asyncio.sleep(0.4)
            messages = leader.dispatcher.session(request_of("n2"), peer("n2"))
            again = asyncio.ensure_future(anext(messages))
            await down
            session = await again
            leader.store.latency = None
            for _ in range(3):
                await beat(leader, session, "n2")
                await asyncio.sleep(0.05)
            assert (await leader.node("n2")).status.state == NodeState.READY


async def test_assignments_start_with_a_full_set_and_continue_with_ordered_deltas() -> None:
    async with leading(objects=[node("n1"), task("t1", "n1", TaskState.ASSIGNED)]) as leader:
        session, _kept = await register(leader, "n1")
        stream = assignments(leader, session, "n1")
        first: Assignments = await anext(stream)
        assert (first.complete, first.sequence, [t.id for t in first.tasks]) == (True, 0, ["t1"])
        for number in range(2, 6):
            await leader.put(task(f"t{number}", "n1", TaskState.ASSIGNED))
        deltas = [await anext(stream) for _ in range(4)]
        assert [d.sequence for d in deltas] == [1, 2, 3, 4]
        assert [[t.id for t in d.tasks] for d in deltas] == [["t2"], ["t3"], ["t4"], ["t5"]]
        assert not any(d.complete for d in deltas)
        await stream.aclose()


async def test_a_stopping_task_is_released_when_other_nodes_no_longer_send_to_it() -> None:
    network = Network(id="net", spec=NetworkSpec(name="net"))
    on_it = (NetworkAttachment(network_id="net", addresses=("10.0.0.2/24",)),)
    tasks = [replace(task(f"t{n}", f"n{n}"), networks=on_it) for n in (1, 2)]
    async with leading(objects=[node("n1"), node("n2"), network, *tasks]) as leader:
        sessions = [await register(leader, id) for id in ("n1", "n2")]
        own, other = [
            assignments(leader, session, id) for (session, _), id in zip(sessions, ("n1", "n2"), strict=True)
        ]
        await anext(own)
        await anext(other)
        await leader.put(replace(await leader.task_of("t1"), desired_state=TaskState.SHUTDOWN))
        assert (await anext(own)).released == ()
        number = (await anext(other)).acknowledge
        assert number
        await update_status(leader, sessions[1][0], "n2", applied=number)
        assert await anext(own) == Assignments(complete=False, sequence=2, released=("t1",))
        await own.aclose()
        await other.aclose()


async def test_routes_count_as_applied_only_on_the_nodes_that_confirm_them() -> None:
    async with leading(objects=[node("n1"), node("n2"), node("never-ready")]) as leader:
        sessions = [await register(leader, id) for id in ("n1", "n2")]
        stream = assignments(leader, sessions[0][0], "n1")
        await anext(stream)

        async def acknowledge() -> None:
            number = (await anext(stream)).acknowledge
            await update_status(leader, sessions[0][0], "n1", applied=number)

        unconfirmed, _ = await asyncio.gather(leader.dispatcher.confirm_routes(), acknowledge())
        assert unconfirmed == ("n2",)
        await stream.aclose()
        assert await leader.dispatcher.confirm_routes() == ("n1", "n2")


async def test_a_node_gets_only_its_own_tasks_secrets_decrypted() -> None:
    mine, other = (
        Secret(id=i, spec=SecretSpec(name=i, data=b"sealed:" + i.encode())) for i in ("mine", "other")
    )
    user = task("t1", "n1", TaskState.ASSIGNED)
    container = replace(
        user.spec.container, secrets=(FileReference(source_id="mine", source_name="mine", target="mine"),)
    )
    user = replace(user, spec=replace(user.spec, container=container))
    async with leading(objects=[node("n1"), user, mine, other]) as leader:
        session, _kept = await register(leader, "n1")
        stream = assignments(leader, session, "n1")
        first: Assignments = await anext(stream)
        assert [(s.id, s.spec.data) for s in first.secrets] == [("mine", b"mine")]
        await stream.aclose()


async def test_a_second_stream_takes_over_and_outlives_the_first() -> None:
    async with leading(objects=[node("n1")]) as leader:
        session, _kept = await register(leader, "n1")
        first, second = assignments(leader, session, "n1"), assignments(leader, session, "n1")
        await anext(first)
        await anext(second)
        assert await anext(first, None) is None
        await leader.put(task("t1", "n1", TaskState.ASSIGNED))
        assert [t.id for t in (await anext(second)).tasks] == ["t1"]
        await second.aclose()


async def test_only_the_agent_that_does_not_read_is_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "QUEUE_SIZE", 3)
    async with leading(objects=[node("n1")]) as leader:
        session, _kept = await register(leader, "n1")
        stream = assignments(leader, session, "n1")
        await anext(stream)
        for number in range(8):
            await leader.put(task(f"t{number}", "n1", TaskState.ASSIGNED))
        taken = [delta async for delta in stream]
        assert len(taken) < 8
        assert not leader.task.done(), "the leader keeps running"
        again = assignments(leader, session, "n1")
        assert len((await anext(again)).tasks) == 8
        await again.aclose()


async def report(
    leader: Leader, session: SessionMessage, node_id: str, *updates: tuple[str, TaskStatus]
) -> None:
    rows = tuple(TaskStatusUpdate(task_id=id, status=status) for id, status in updates)
    await update_status(leader, session, node_id, updates=rows)


async def test_status_reports_are_committed_before_they_are_acknowledged() -> None:
    async with leading(objects=[node("n1"), task("t1", "n1", TaskState.ASSIGNED)]) as leader:
        session, _kept = await register(leader, "n1")
        await report(
            leader, session, "n1", ("t1", TaskStatus(state=TaskState.RUNNING)), ("gone", TaskStatus())
        )
        stored = await leader.store.get("task", "t1")
        assert stored == await leader.task_of("t1")
        assert (await leader.task_of("t1")).status.state == TaskState.RUNNING


async def test_a_node_can_report_only_on_its_own_tasks() -> None:
    async with leading(objects=[node("n1"), task("t1", "n1"), task("t2", "n2")]) as leader:
        session, _kept = await register(leader, "n1")
        failed = TaskStatus(state=TaskState.FAILED)
        with pytest.raises(PermissionDenied):
            await report(leader, session, "n1", ("t1", failed), ("t2", failed))
        for id in ("t1", "t2"):
            assert (await leader.task_of(id)).status.state == TaskState.RUNNING


async def test_usage_stats_are_kept_only_for_a_nodes_own_running_tasks() -> None:
    async with leading(
        objects=[node("n1"), task("t1", "n1"), task("t2", "n2"), task("t3", "n1", TaskState.FAILED)]
    ) as leader:
        session, _kept = await register(leader, "n1")
        stats = tuple(ContainerStats(task_id=id) for id in ("t1", "t2", "t3", "t4"))
        await update_status(leader, session, "n1", stats=stats)
        assert list(leader.dispatcher.stats) == ["t1"]
        await report(leader, session, "n1", ("t1", TaskStatus(state=TaskState.COMPLETE)))
        assert leader.dispatcher.stats == {}


async def test_a_removed_node_loses_its_session() -> None:
    async with leading(objects=[node("n1")]) as leader:
        session, messages = await register(leader, "n1")
        current = await leader.node("n1")
        await leader.controller.submit(lambda tx: tx.delete(current))
        assert await anext(messages, None) is None
        with pytest.raises(NotFound):
            await beat(leader, session, "n1")


async def test_registration_fails_without_leadership() -> None:
    async with leading(objects=[node("n1")]) as leader:
        leader.task.cancel()
        await asyncio.wait({leader.task})
        with pytest.raises(Unavailable):
            await register(leader, "n1")


S = TaskState


@pytest.mark.parametrize(
    ("old", "new", "kept"),
    [
        (S.ASSIGNED, S.RUNNING, S.RUNNING),
        (S.RUNNING, S.PREPARING, S.RUNNING),
        (S.RUNNING, S.COMPLETE, S.COMPLETE),
        (S.COMPLETE, S.FAILED, S.COMPLETE),
        (S.COMPLETE, S.SHUTDOWN, S.COMPLETE),
        (S.SHUTDOWN, S.FAILED, S.SHUTDOWN),
        (S.FAILED, S.SHUTDOWN, S.FAILED),
        (S.FAILED, S.REMOVE, S.REMOVE),
        (S.ORPHANED, S.RUNNING, S.ORPHANED),
        (S.REMOVE, S.ORPHANED, S.ORPHANED),
    ],
)
def test_observed_states_only_move_forward(old: TaskState, new: TaskState, kept: TaskState) -> None:
    assert merged(TaskStatus(state=old), TaskStatus(state=new)).state == kept


def test_a_newer_status_with_the_same_state_is_accepted() -> None:
    new = TaskStatus(state=S.RUNNING, message="healthy")
    assert merged(TaskStatus(state=S.RUNNING), new) == new


async def announce_restart(leader, node_id):
    session, messages = await register(leader, node_id)
    request = HeartbeatRequest(session_id=session.session_id, restarting=True)
    await leader.dispatcher.heartbeat(request, peer(node_id))
    await messages.aclose()


@pytest.mark.parametrize("new_leader", [False, True])
async def test_an_announced_restart_keeps_the_node_ready_while_its_machine_answers(monkeypatch, new_leader):
    monkeypatch.setattr(module, "RESTART_GRACE", 0.0)
    probes = 0

    async def answering(hosts):
        nonlocal probes
        probes += 1
        return set(hosts) if probes <= 5 else ()

    async with leading(objects=[node("n1"), node("n2")]) as leader:
        await announce_restart(leader, "n1")
        if new_leader:
            leader.dispatcher._drop("n1")
        leader.dispatcher._probe_hosts = answering
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            await until_down(leader, "n1")
        assert probes == 6
        assert not (await leader.node("n1")).status.answers
        await register(leader, "n1")
        assert (await leader.node("n1")).status.restarting_since == 0


async def test_an_announced_restart_that_never_ends_marks_the_node_down(monkeypatch):
    monkeypatch.setattr(module, "RESTART_GRACE", 0.0)
    monkeypatch.setattr(module, "ANNOUNCED_RESTART_GRACE", 0.5)

    async def answering(hosts):
        return set(hosts)

    async with leading(objects=[node("n1"), node("n2")]) as leader:
        await announce_restart(leader, "n1")
        leader.dispatcher._probe_hosts = answering
        async with run_concurrently(leader.dispatcher.watch_heartbeats()):
            await until_down(leader, "n1")
        assert (await leader.node("n1")).status.answers
