"""No timer waits for a wrong timestamp after the leader's clock is changed, or after a leader whose clock was ahead."""

import asyncio
from dataclasses import replace

import pytest

from manager.core import controller as module
from manager.core.clock_skew import STABLE_AFTER
from manager.core.state import View
from manager.data.replicas.replication import backups_due
from pyswarm.objects import (
    Meta,
    Node,
    NodeState,
    NodeStatus,
    Service,
    TaskState,
    Volume,
    VolumeCopy,
)
from pyswarm.specs import (
    BackupSpec,
    NodeSpec,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.memory_store import MemoryStore
from tests.unit.manager.core.skewed_leader import (
    HOUR,
    HOURLY,
    NODE,
    NOON,
    YEAR,
    Leader,
    WallClock,
    iteration,
    leading,
    newest,
)

pytestmark = pytest.mark.virtual_time

WEB = Service(
    id="web", spec=ServiceSpec(name="web", task=TaskSpec(restart=RestartPolicy(condition="any", delay=5.0)))
)
DATA = Volume(
    id="v1",
    node_id="n1",
    spec=VolumeSpec(name="data", backup=BackupSpec(to="/backups", secret="key", every=HOUR)),
)


async def create_records(leader: Leader) -> None:
    """Create records while the clock is ahead: a task fails, a job runs, and a backup is made."""
    await leader.until(lambda view: iteration(view) == 1, "the job has run")
    await leader.end("hourly", TaskState.COMPLETE)
    await leader.end("web", TaskState.FAILED)
    await leader.until(lambda view: newest(view).restarts == 1, "the failed task is replaced")
    await leader.put(
        lambda view: replace(DATA, meta=Meta(), backups=replace(DATA.backups, tried=time_of(leader)))
    )


def time_of(leader: Leader) -> float:
    return leader.controller._clock.now()  # pyright: ignore[reportPrivateUsage]


async def assert_nothing_is_delayed(leader: Leader, wall: WallClock) -> None:
    await leader.until(
        lambda view: max(task.meta.updated_at for task in view.tasks()) <= wall.time,
        "future timestamps are corrected",
    )
    wall.advance(6)
    await leader.until(
        lambda view: newest(view).desired_state == TaskState.RUNNING, "the restart delay is over"
    )
    await leader.end("web", TaskState.FAILED)
    await leader.until(
        lambda view: newest(view).restarts == 2,
        "the restart count continues from the latest task, not the first",
    )
    assert await leader.controller.read(lambda view: newest(view).backoff) == 2
    runs = await leader.controller.read(iteration)
    wall.advance(STABLE_AFTER)
    await leader.until(lambda view: _last_run(view) <= wall.time, "the corrected clock is trusted")
    wall.advance(HOUR)
    await leader.until(lambda view: iteration(view) == runs + 1, "the job runs at the next hour")
    assert await leader.controller.read(lambda view: backups_due(view, wall.time)[0]), (
        "the next backup is due"
    )


@pytest.mark.parametrize("ahead", [HOUR, YEAR])
async def test_a_clock_that_was_ahead_delays_nothing(monkeypatch: pytest.MonkeyPatch, ahead: float) -> None:
    monkeypatch.setattr(module, "MAX_SLEEP", 0.01)
    wall, store = WallClock(), MemoryStore()
    async with leading(store, wall) as leader:
        for obj in (NODE, WEB, HOURLY):
            await leader.put(lambda view, obj=obj: obj)
        wall.time += ahead
        await create_records(leader)
        wall.time -= ahead
        await assert_nothing_is_delayed(leader, wall)


async def test_a_previous_leader_whose_clock_was_ahead_delays_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "MAX_SLEEP", 0.01)
    store, right, wrong = MemoryStore(), WallClock(), WallClock(NOON + 60 + YEAR)
    async with leading(store, right) as leader:
        for obj in (NODE, WEB, HOURLY):
            await leader.put(lambda view, obj=obj: obj)
    async with leading(store, wrong) as leader:
        await create_records(leader)
    async with leading(store, right) as leader:
        await assert_nothing_is_delayed(leader, right)


async def test_a_machine_that_boots_with_an_old_time_repeats_no_job(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_SLEEP", 0.01)
    store, wall = MemoryStore(), WallClock()
    async with leading(store, wall) as leader:
        for obj in (NODE, WEB, HOURLY):
            await leader.put(lambda view, obj=obj: obj)
        wall.advance(HOUR)
        await leader.until(lambda view: iteration(view) == 1, "the job has run")
        await leader.end("hourly", TaskState.COMPLETE)
    async with leading(store, booted := WallClock(NOON + HOUR / 2)) as leader:
        await leader.end("web", TaskState.FAILED)
        booted.advance(20)
        booted.time = wall.time + 60
        await leader.until(
            lambda view: newest(view).desired_state == TaskState.RUNNING,
            "the task starts once the clock is corrected",
        )
        assert await leader.controller.read(iteration) == 1
        booted.advance(HOUR)
        await leader.until(lambda view: iteration(view) == 2, "the next run starts on time")


def _last_run(view: View) -> float:
    service = view.get(Service, "hourly")
    return (
        service.job_status.last_execution if service is not None and service.job_status is not None else 0.0
    )


async def test_setting_the_clock_does_not_trigger_an_early_failover(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An isolated node stops its tasks by its own clock, and must have done so before their volumes fail over."""
    monkeypatch.setattr(module, "MAX_SLEEP", 0.01)
    wall = WallClock()
    home = replace(NODE, status=NodeStatus(state=NodeState.DOWN, since=wall.time))
    failover_node = Node(id="n2", spec=NodeSpec(name="n2"), status=NodeStatus(state=NodeState.READY))
    copies = (VolumeCopy(node_id="n2", at=NOON),)
    volume = Volume(
        id="v1", node_id="n1", spec=VolumeSpec(name="data", copies=2, failover=600.0), copies=copies
    )

    def at(view: View) -> str:
        found = view.get(Volume, "v1")
        return found.node_id if found is not None else ""

    async with leading(MemoryStore(), wall) as leader:
        for obj in (home, failover_node, volume):
            await leader.put(lambda view, obj=obj: obj)
        wall.advance(60)
        wall.time += HOUR
        await leader.until(lambda view: _since(view) >= NOON + HOUR, "the clock change is detected")
        assert await leader.controller.read(at) == "n1"
        wall.advance(500)
        await asyncio.sleep(0.1)
        assert await leader.controller.read(at) == "n1"
        wall.advance(60)
        await leader.until(lambda view: at(view) == "n2", "the volume fails over to its replica on time")


def _since(view: View) -> float:
    node = view.get(Node, "n1")
    return node.status.since if node is not None else 0.0
