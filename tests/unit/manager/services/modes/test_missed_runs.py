"""Scheduled jobs report the runs that they miss, and stop those that hang."""

from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from manager.notifications import problems
from pyswarm.objects import TaskState
from pyswarm.specs import ServiceMode
from tests.memory_store import MemoryStore
from tests.unit.manager.core.skewed_leader import HOUR, HOURLY, NODE, WallClock, iteration, leading

pytestmark = pytest.mark.virtual_time


@asynccontextmanager
async def hourly(mode="replicated-job", nodes=(NODE,), **settings):
    wall = WallClock()
    spec = replace(HOURLY.spec, mode=ServiceMode(kind=mode), cron=replace(HOURLY.spec.cron, **settings))
    async with leading(MemoryStore(), wall) as leader:
        for obj in (*nodes, replace(HOURLY, spec=spec)):
            await leader.put(lambda view, obj=obj: obj)

        async def reported_after(seconds: float) -> str:
            wall.advance(seconds)
            await leader.controller.submit(lambda tx: None)
            current = await leader.controller.read(lambda view: problems.find(view, {}, wall.time))
            return "\n".join(problem.notice.body for problem in current.values() if problem.notice)

        yield leader, reported_after


async def test_a_hung_run_is_reported_until_the_next_one_starts():
    async with hourly() as (leader, reported_after):
        assert await reported_after(HOUR) == await reported_after(HOUR) == ""
        assert "previous run has not finished" in await reported_after(300)
        assert "schedule.timeout" in await reported_after(3 * HOUR)
        await leader.end("hourly", TaskState.COMPLETE)
        assert await reported_after(1) == ""


async def test_a_timeout_fails_the_run_and_the_next_waits_for_it_to_stop():
    async with hourly(timeout=600) as (leader, reported_after):
        await reported_after(HOUR)
        await leader.put(lambda view: replace(next(iter(view.tasks())), node_id=NODE.id))
        await leader.end("hourly", TaskState.RUNNING)
        assert await reported_after(599) == ""
        assert "timeout of 600 s" in await reported_after(1)
        await reported_after(HOUR - 600)
        (task,) = await leader.controller.read(lambda view: list(view.tasks()))
        assert task.desired_state == TaskState.SHUTDOWN
        await leader.end("hourly", TaskState.SHUTDOWN)
        await leader.until(lambda view: iteration(view) == 2, "the next run starts")
        assert "timeout of 600 s" in await reported_after(1)
        (second,) = await leader.controller.read(lambda view: [t for t in view.tasks() if t.id != task.id])
        await leader.put(
            lambda view: replace(second, status=replace(second.status, state=TaskState.COMPLETE))
        )
        assert await reported_after(1) == ""


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({}, "no leader"),
        ({"starting_deadline": 10}, "starting_deadline"),
        ({"mode": "global-job", "nodes": ()}, "no available node"),
    ],
)
async def test_skipped_runs_are_reported(settings, cause):
    async with hourly(**settings) as (_, reported_after):
        assert cause in await reported_after(3 * HOUR)
