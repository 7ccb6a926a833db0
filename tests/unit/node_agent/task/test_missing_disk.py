"""A task on a fake machine waits for its disk. `tests/integration/test_disks.py` decides with real disks."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.task.offline_restart import ManagerLink
from pyswarm.specs import Mount, RestartPolicy
from pyswarm.status.codes import Code, DiskProblem
from pyswarm.status.reasons import reason
from tests.agent_fakes import FakeDisks
from tests.unit.node_agent.task.worker_bench import Bench, S, delta, task

pytestmark = pytest.mark.virtual_time

DATA = Path("/mnt/data")
MISSING = reason(Code.WAITING_FOR_DISK, source=DATA, disk=DATA, problem=DiskProblem.GONE)
DB = task(mounts=(Mount(type="bind", source=str(DATA), target="/data"),))


@pytest.fixture
def bench(tmp_path):
    bench = Bench(tmp_path)
    bench.machine.missing_disks[DATA] = MISSING
    return bench


async def test_a_task_waits_for_its_disk_across_a_restart_of_the_agent(bench):
    async with bench.agent_with(DB):
        await asyncio.sleep(30)
        assert (bench.last("t1").state, bench.last("t1").err) == (S.PREPARING, MISSING.text)
        assert not bench.machine.layers
    bench.machine.missing_disks.clear()
    async with bench.agent():
        assert (await bench.reaches("t1", S.RUNNING)).reason is None


async def test_a_hung_mount_is_reported_and_holds_up_neither_a_stop_nor_other_tasks(bench, monkeypatch):
    monkeypatch.setattr(FakeDisks, "find_missing", lambda *_: asyncio.Event().wait())
    bench.options = replace(bench.options, parallel_starts=1)
    async with bench.agent_with(DB, task("t2")):
        await bench.reaches("t2", S.RUNNING)
        await asyncio.sleep(10)
        assert bench.last("t1").reason.argument("problem") == DiskProblem.HUNG
        await bench.stop(DB)


async def test_a_prepared_task_does_not_start_after_its_disk_has_gone(bench):
    bench.machine.missing_disks.clear()
    async with bench.agent_with(replace(DB, desired_state=S.READY)) as worker:
        await bench.reaches("t1", S.READY)
        bench.machine.missing_disks[DATA] = MISSING
        await worker.apply(delta(DB))
        assert (await bench.reaches("t1", S.FAILED)).err == MISSING.text
        assert not bench.machine.started_in_all


async def test_without_managers_a_container_is_restarted_only_once_its_disk_is_back(bench):
    bench.managers = ManagerLink(lambda: asyncio.sleep(0, False), lambda task_id: False)
    restarting = replace(DB, spec=replace(DB.spec, restart=RestartPolicy(condition="any")))
    bench.machine.missing_disks.clear()
    async with bench.agent_running(restarting):
        bench.machine.missing_disks[DATA] = MISSING
        bench.machine.exit("t1", 1)
        await asyncio.sleep(60)
        assert bench.machine.started_in_all["t1"] == 1
        bench.machine.missing_disks.clear()
        await asyncio.sleep(10)
        assert bench.machine.started_in_all["t1"] == 2


async def test_a_preflight_check_reports_the_wait_and_passes_once_the_disk_is_there(bench):
    async with bench.agent_with(replace(task("old"), preflight_for="t1"), successors=(DB,)):
        await asyncio.sleep(10)
        assert bench.last("old").preflight.error == MISSING
        bench.machine.missing_disks.clear()
        await bench.until(lambda: bench.last("old").preflight.error is None, "the check passes")
