"""How the manager handles both agents' replies during a volume transfer."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import Changed, State
from manager.data.backups.scheduler import BackupScheduler
from manager.data.moves.mover import VolumeMover
from manager.data.replicas.replicator import VolumeReplicator
from manager.data.transfers.locks import Holder, Locks, Waiting
from manager.data.transfers.transfer import Copy
from manager.data.transfers.work import MAX_CONCURRENT, wait_for_reconnects
from pyswarm.api import AnswerMessage, Demand, NodeReply
from pyswarm.api.node_commands import BackUpVolume, MakeSpace, MeasureVolume, read
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import (
    Meta,
    MovePhase,
    Node,
    NodeState,
    NodeStatus,
    Object,
    Secret,
    Volume,
    VolumeBackups,
    VolumeMove,
)
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import STACK_LABEL, BackupSpec, SecretSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.memory_store import MemoryStore

pytestmark = pytest.mark.virtual_time

DONE = NodeReply(kind="result", text='{"kept": ""}')


async def _demands_after_space_check(broker: LogBroker, node: str) -> AsyncIterator[Demand]:
    """Yield a node's demands, except those of the check for space, which are answered at once."""

    async def answer(id: str) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(demand_id=id)
        yield AnswerMessage(reply=NodeReply(kind="result", text="0"))

    async for demand in broker.listen(node):
        if demand.command.verb in (MeasureVolume.verb, MakeSpace.verb):
            async for _ in broker.answer(node, answer(demand.id)):
                pass
        else:
            yield demand


def _assemble(kind):
    """Return a volume worker of this class, with its controller and its broker."""
    ids, clock = RandomIds(), SystemClock()
    controller, broker = Controller(MemoryStore(), State(ids), (), clock), LogBroker(ids)
    return kind(controller, broker, clock, ids, Locks(), bytes), controller, broker


async def _agent(broker: LogBroker, node: str, reply: NodeReply, after: float) -> None:
    """Return an agent that answers each stream request with these replies, after a delay."""
    async for demand in _demands_after_space_check(broker, node):

        async def messages(id: str = demand.id) -> AsyncIterator[AnswerMessage]:
            yield AnswerMessage(demand_id=id)
            await asyncio.sleep(after)
            yield AnswerMessage(reply=reply)

        async for _ in broker.answer(node, messages()):
            pass


@pytest.mark.parametrize("first", ["source", "target"])
async def test_a_failed_pass_reports_the_error_of_the_side_that_knows_the_cause(first: str) -> None:
    """The connection between the agents breaks for both, and either may report it first."""
    broker = LogBroker(RandomIds())
    unreadable = NodeReply(kind="error", text="tar: a: Cannot open", error_class="Invalid")
    broken = NodeReply(kind="error", text="it ended early", error_class="Unavailable")
    async with run_concurrently(
        _agent(broker, "source", unreadable, 0.0 if first == "source" else 0.1),
        _agent(broker, "target", broken, 0.0 if first == "target" else 0.1),
    ):
        await asyncio.sleep(0)
        with pytest.raises(Invalid, match="Cannot open"):
            await Copy(broker, "data", "source", "target").transfer("1")


async def test_an_abandoned_move_stops_copying() -> None:
    mover, controller, broker = _assemble(VolumeMover)
    begun, over = asyncio.Semaphore(0), asyncio.Semaphore(0)
    spec = VolumeSpec(name="data")
    volume = Volume(id="v", spec=spec, node_id="source", move=VolumeMove(to="target", group="v", since=1.0))

    async def agent(node: str) -> None:
        """An agent that stays busy for a long time."""
        demand = await anext(_demands_after_space_check(broker, node))

        async def messages() -> AsyncIterator[AnswerMessage]:
            yield AnswerMessage(demand_id=demand.id)
            begun.release()
            await asyncio.Event().wait()

        async for _ in broker.answer(node, messages()):
            pass
        over.release()

    async with (
        asyncio.timeout(5),
        run_concurrently(controller.run(), mover.run(), agent("source"), agent("target")),
    ):
        await controller.loaded.wait()
        await controller.submit(lambda tx: tx.put(volume))
        for _ in range(2):
            await begun.acquire()
        await controller.submit(lambda tx: tx.put(replace(volume, move=None)))
        for _ in range(2):
            await over.acquire()


async def test_cleanup_is_cancelled_when_leadership_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    mover, controller, _ = _assemble(VolumeMover)
    volume = Volume(id="v", spec=VolumeSpec(name="data"), node_id="a", move=VolumeMove(to="b", group="v"))
    begun, ended = asyncio.Event(), asyncio.Event()

    async def discard(self: Copy) -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    monkeypatch.setattr(Copy, "discard", discard)
    async with asyncio.timeout(5), run_concurrently(controller.run(), mover.run()):
        await controller.submit(lambda tx: tx.put(volume))
        await controller.submit(lambda tx: tx.put(replace(volume, move=None)))
        await begun.wait()
    assert ended.is_set()


async def test_passes_that_get_no_shorter_are_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    """Scanning a million files takes longer than the threshold for a short pass."""
    monkeypatch.setattr("manager.data.moves.mover.SHORT_PASS", 0.0)
    mover, controller, broker = _assemble(VolumeMover)
    passes: list[str] = []
    copied = asyncio.Event()

    def look(revision: int, changes: Sequence[Changed]) -> None:
        if any(
            isinstance(c.after, Volume) and c.after.move and c.after.move.phase == "copied" for c in changes
        ):
            copied.set()

    controller.observe(look)
    transfer = Copy.transfer

    async def counted(copy: Copy, number: str, since: str = "") -> str:
        passes.append(number)
        return await transfer(copy, number, since)

    monkeypatch.setattr(Copy, "transfer", counted)
    move = VolumeMove(to="target", group="v", since=1.0)
    volume = Volume(id="v", spec=VolumeSpec(name="data"), node_id="source", move=move)
    done = NodeReply(kind="result", text="{}")
    both = _agent(broker, "source", done, 0.1), _agent(broker, "target", done, 0.1)
    async with asyncio.timeout(5), run_concurrently(controller.run(), mover.run(), *both):
        await controller.loaded.wait()
        await controller.submit(lambda tx: tx.put(volume))
        await copied.wait()
    assert len(passes) == 2


async def test_backups_to_the_same_place_take_turns() -> None:
    """Two backups that create the repository at the same time would corrupt it."""
    keeper, controller, broker = _assemble(BackupScheduler)
    active: list[str] = []
    most, made = 0, asyncio.Semaphore(0)

    async def back_up(demand: Demand) -> None:
        async def messages() -> AsyncIterator[AnswerMessage]:
            nonlocal most
            yield AnswerMessage(demand_id=demand.id)
            active.append(demand.id)
            most = max(most, len(active))
            await asyncio.sleep(0.05)
            active.remove(demand.id)
            made.release()
            yield AnswerMessage(reply=NodeReply(kind="result", text='{"snapshots": ["1"], "freeze": 0.0}'))

        async for _ in broker.answer("n1", messages()):
            pass

    async def agent() -> None:
        async with asyncio.TaskGroup() as group:
            async for demand in broker.listen("n1"):
                group.create_task(back_up(demand))

    backup = BackupSpec(to="/backups", secret="key", every=3600.0)
    async with asyncio.timeout(5), run_concurrently(controller.run(), keeper.run(), agent()):
        await controller.loaded.wait()
        objects = [
            Node(id="n1", status=NodeStatus(state=NodeState.READY)),
            Secret(id="s", spec=SecretSpec(name="key")),
            *(Volume(id=v, spec=VolumeSpec(name=v, backup=backup), node_id="n1") for v in "abc"),
        ]
        await controller.submit(lambda tx: [tx.put(each) for each in objects])
        for _ in "abc":
            await made.acquire()
    assert most == 1


@pytest.mark.parametrize("is_one_stack", [False, True])
async def test_nodes_upload_at_the_same_time(monkeypatch, is_one_stack) -> None:
    keeper, controller, _ = _assemble(BackupScheduler)
    uploading = asyncio.Barrier(3)

    async def advance(part) -> None:
        if "at" in part.report:
            await uploading.wait()
        part.report["at"] = 1.0

    monkeypatch.setattr("manager.data.backups.steps.Part.prepare", AsyncMock())
    monkeypatch.setattr("manager.data.backups.steps.Part.advance", advance)
    monkeypatch.setattr("manager.data.backups.attempts.Attempt.begin_points", lambda *_: ())
    objects = _due_volumes({"a": "n1", "b": "n2"}, {STACK_LABEL: "shop"} if is_one_stack else {})
    async with asyncio.timeout(5), run_concurrently(controller.run(), keeper.run()):
        await controller.submit(lambda tx: [tx.put(each) for each in objects])
        assert await uploading.wait() in range(3)


def _due_volumes(homes, labels) -> list[object]:
    backup = BackupSpec(to="/backups", secret="key", every=3600.0)
    return [
        *(Node(id=id, status=NodeStatus(state=NodeState.READY)) for id in set(homes.values())),
        Secret(id="s", spec=SecretSpec(name="key", data=b"RESTIC_PASSWORD=1")),
        *(
            Volume(id=name, spec=VolumeSpec(name=name, backup=backup, labels=labels), node_id=home)
            for name, home in homes.items()
        ),
    ]


async def test_a_waiting_backup_serves_a_later_request_and_outlasts_the_move_of_another(monkeypatch) -> None:
    keeper, controller, _ = _assemble(BackupScheduler)
    sent = asyncio.Queue()

    async def prepare(part, commands, broker, request):
        sent.put_nowait((request.round, read(BackUpVolume, request.volumes[0])))
        await asyncio.Event().wait()

    monkeypatch.setattr("manager.data.backups.steps.Part.prepare", prepare)
    *objects, a, b = _due_volumes({"a": "n1", "b": "n1"}, {})
    async with asyncio.timeout(5), run_concurrently(controller.run(), keeper.run()):
        await controller.submit(lambda tx: [tx.put(each) for each in (*objects, a, b)])
        round, first = await sent.get()
        await controller.submit(lambda tx: tx.put(replace(b, backups=VolumeBackups(asked=tx.now))))
        await controller.submit(lambda tx: tx.put(replace(a, move=VolumeMove(to="n2", group="a"))))
        same_round, second = await sent.get()
    assert (first.name, first.requested, second.name, second.requested) == ("a", False, "b", True)
    assert round == same_round


@pytest.mark.parametrize(("uploads_image", "keep"), [(False, {"last": "1"}), (True, {})])
async def test_a_requested_backup_names_what_it_waits_for_and_is_marked(monkeypatch, uploads_image, keep):
    """It does not wait for an image's upload, beside which it prunes nothing."""
    ids, clock, locks, waiting = RandomIds(), SystemClock(), Locks(), Waiting()
    controller, sent = Controller(MemoryStore(), State(ids), (), clock), asyncio.Queue()
    scheduler = BackupScheduler(controller, LogBroker(ids), clock, ids, locks, bytes, waiting)

    async def back_up(part, commands, broker, request):
        sent.put_nowait(read(BackUpVolume, request.volumes[0]))
        await asyncio.Event().wait()

    monkeypatch.setattr("manager.data.backups.steps.Part.prepare", back_up)
    spec = VolumeSpec(name="data", backup=BackupSpec(to="/backups", secret="key", keep={"last": "1"}))
    objects = [
        Node(
            id="n1",
            status=NodeStatus(state=NodeState.READY),
        ),
        Secret(id="s", spec=SecretSpec(name="key", data=b"RESTIC_PASSWORD=1")),
        Volume(id="v", spec=spec, node_id="n1", backups=VolumeBackups(asked=1.0)),
    ]
    upload = locks.share("/backups") if uploads_image else nullcontext()
    async with asyncio.timeout(5), upload, run_concurrently(controller.run(), scheduler.run()):
        async with locks.hold(
            ["/backups"], Holder("verification", Volume(id="w", spec=VolumeSpec(name="mail")))
        ):
            await controller.submit(lambda tx: [tx.put(obj) for obj in objects])
            await asyncio.sleep(1)
            holder = waiting["data"]()
            assert holder.describe() == "the verification of volume mail"
        request = await sent.get()
        assert (request.requested, request.keep, waiting) == (True, keep, {})


async def test_backups_continue_after_a_move_interrupted_one(monkeypatch: pytest.MonkeyPatch) -> None:
    keeper, controller, _ = _assemble(BackupScheduler)
    begun = asyncio.Semaphore(0)

    async def endless(*_: object) -> None:
        begun.release()
        await asyncio.Event().wait()

    monkeypatch.setattr("manager.data.backups.steps.Part.prepare", endless)
    spec = VolumeSpec(name="data", backup=BackupSpec(to="/backups", secret="key", every=3600.0))
    volume = Volume(id="v", spec=spec, node_id="n1")
    home, key = (
        Node(id="n1", status=NodeStatus(state=NodeState.READY)),
        Secret(id="s", spec=SecretSpec(name="key")),
    )
    async with asyncio.timeout(5), run_concurrently(controller.run(), keeper.run()):
        await controller.loaded.wait()
        await controller.submit(lambda tx: [tx.put(each) for each in (home, key, volume)])
        await begun.acquire()
        await controller.submit(lambda tx: tx.put(replace(volume, move=VolumeMove(to="n2", group="v"))))
        await controller.submit(lambda tx: tx.put(volume))
        assert await begun.acquire()


async def test_a_replica_without_a_node_is_reported_until_it_has_one() -> None:
    keeper, controller, _ = _assemble(VolumeReplicator)
    replies = asyncio.Queue[str]()
    controller.observe(
        lambda _, changes: [replies.put_nowait(c.obj.copy_trouble) for c in changes if c.obj.id == "v"]
    )
    home = Node(id="n1", status=NodeStatus(state=NodeState.READY))
    volume = Volume(id="v", spec=VolumeSpec(name="data", copies=2), node_id="n1")
    async with asyncio.timeout(5), run_concurrently(controller.run(), keeper.run()):
        await controller.loaded.wait()
        await controller.submit(lambda tx: [tx.put(home), tx.put(volume)])
        await replies.get()
        assert "1 of its copies is missing" in await replies.get()
        await controller.submit(lambda tx: tx.put(replace(home, id="n2")))
        assert await replies.get() == ""


async def test_a_hanging_backup_holds_up_no_replica_and_no_other_backup(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ids, clock, locks = RandomIds(), SystemClock(), Locks()
    controller = Controller(MemoryStore(), State(ids), (), clock)
    parts = [
        part(controller, LogBroker(ids), clock, ids, locks, bytes)
        for part in (BackupScheduler, VolumeReplicator)
    ]
    backups, replicas = asyncio.Semaphore(0), asyncio.Semaphore(0)

    async def hang(*_: object) -> None:
        backups.release()
        await asyncio.Event().wait()

    async def replicate(*_: object) -> None:
        replicas.release()
        raise Invalid("this is far enough")

    monkeypatch.setattr("manager.data.backups.steps.Part.prepare", hang)
    monkeypatch.setattr("manager.data.backups.scheduler.SLOT_TIMEOUT", 0.01)
    monkeypatch.setattr("manager.data.replicas.replicator.VolumeReplicator._send", replicate)
    home = Node(id="n1", status=NodeStatus(state=NodeState.READY))
    specs = [
        VolumeSpec(name=v, copies=2, backup=BackupSpec(to=f"/{v}", secret="key", every=3600.0)) for v in "abc"
    ]
    objects = [
        home,
        Secret(id="s", spec=SecretSpec(name="key")),
        *(Volume(id=s.name, spec=s, node_id="n1") for s in specs),
    ]
    async with asyncio.timeout(20), run_concurrently(controller.run(), *(part.run() for part in parts)):
        await controller.loaded.wait()
        await controller.submit(lambda tx: [tx.put(each) for each in objects])
        for _ in specs:
            await backups.acquire()
        await controller.submit(lambda tx: tx.put(replace(home, id="n2")))
        for _ in specs:
            assert await replicas.acquire()


async def test_the_next_move_waits_for_the_cleanup_of_an_abandoned_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mover, controller, _ = _assemble(VolumeMover)
    move = VolumeMove(to="b", group="v", phase="copied")
    volume = Volume(id="v", spec=VolumeSpec(name="data"), node_id="a", move=move)
    steps: asyncio.Queue[str] = asyncio.Queue()

    async def discard(self: Copy) -> None:
        steps.put_nowait("cleanup begins")
        await asyncio.sleep(0.2)
        steps.put_nowait("cleanup ends")

    async def transfer(self: Copy, number: str, since: str = "") -> str:
        steps.put_nowait("next move")
        return number

    monkeypatch.setattr(Copy, "discard", discard)
    monkeypatch.setattr(Copy, "transfer", transfer)
    async with asyncio.timeout(30), run_concurrently(controller.run(), mover.run()):
        await controller.submit(lambda tx: tx.put(volume))
        await controller.submit(lambda tx: tx.put(replace(volume, move=None)))
        assert await steps.get() == "cleanup begins"
        await controller.submit(lambda tx: tx.put(replace(volume, move=VolumeMove(to="c", group="v"))))
        assert [await steps.get(), await steps.get()] == ["cleanup ends", "next move"]


async def test_a_pass_that_starts_over_has_its_own_number(monkeypatch: pytest.MonkeyPatch) -> None:
    """The source deletes the refused attempt's files by its number, possibly after the next attempt has begun."""
    numbers: list[str] = []

    async def attempt(self: Copy, number: str, since: str) -> None:
        numbers.append(number)
        if since:
            raise Conflict("that pass did not arrive here")

    monkeypatch.setattr(Copy, "_transfer", attempt)
    known = await Copy(LogBroker(RandomIds()), "data", "source", "target").transfer("2", "1")
    assert known == numbers[1] != numbers[0]


async def _run_mover(objects: Sequence[Object], target_reply: NodeReply, after: float) -> VolumeMove:
    """Run the mover on these objects, and return the move of the volume `data`. The nodes `slow-N` take a day."""
    mover, controller, broker = _assemble(VolumeMover)
    agents = (
        _agent(broker, "source", DONE, 0.1),
        _agent(broker, "target", target_reply, after),
        *(_agent(broker, f"slow-{number}", DONE, 86400) for number in range(2 * MAX_CONCURRENT)),
    )
    async with run_concurrently(controller.run(), *agents, mover.run()):
        for obj in objects:
            await controller.submit(lambda tx, obj=obj: tx.put(obj))
            await asyncio.sleep(1)
        await asyncio.sleep(10)
        return await controller.read(lambda view: view.by_name(Volume, "data").move)


def _moving(name: str, source: str, target: str, phase: MovePhase = "copying") -> Volume:
    move = VolumeMove(to=target, group=name, phase=phase)
    return Volume(id=name, spec=VolumeSpec(name=name), node_id=source, move=move)


async def test_a_last_pass_does_not_wait_for_other_copies() -> None:
    others = [_moving(f"v{n}", f"slow-{2 * n}", f"slow-{2 * n + 1}") for n in range(MAX_CONCURRENT)]
    move = await _run_mover([*others, _moving("data", "source", "target", "finishing")], DONE, 0.1)
    assert move.phase == "finished"


@pytest.mark.parametrize(
    ("error_class", "after", "cause"),
    [("NotFound", 0.1, "refused"), ("Unavailable", 0.1, "refused"), ("NotFound", 86400, "took more than")],
)
async def test_a_move_fails_without_its_running_tasks_image(
    error_class: str, after: float, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("manager.data.moves.mover.IMAGE_TIMEOUT", 5.0)
    (task,) = Stage("node source", "create db image=a:1 volume=data").view.tasks()
    reply = NodeReply(kind="error", text="refused", error_class=error_class)
    objects = [replace(task, meta=Meta()), _moving("data", "source", "target")]
    move = await _run_mover(objects, reply, after)
    assert move.phase == "copying" and "cannot get the image a:1" in move.error and cause in move.error


async def test_a_new_leader_waits_for_a_ready_node_to_connect_or_go_down():
    ids = RandomIds()
    controller = Controller(MemoryStore(), State(ids), (), SystemClock())
    async with asyncio.timeout(20), run_concurrently(controller.run()):
        await controller.submit(lambda tx: tx.put(Node(id="n1", status=NodeStatus(state=NodeState.READY))))
        async with run_concurrently(wait_for_reconnects(controller, LogBroker(ids))) as (waiting,):
            await asyncio.sleep(0.1)
            assert not waiting.done()
            down = NodeStatus(state=NodeState.DOWN)
            await controller.submit(lambda tx: tx.put(replace(tx.view.node("n1"), status=down)))
            await waiting
