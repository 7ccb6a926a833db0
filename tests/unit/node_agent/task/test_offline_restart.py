"""A node restarts containers itself while no manager is reachable."""

from dataclasses import replace

import pytest

from node_agent.task import offline_restart
from node_agent.task.offline_restart import ManagerLink, restart_delay
from pyswarm.objects import TaskState, TaskStatus
from pyswarm.specs import RestartPolicy
from tests.unit.node_agent.task.worker_bench import Bench, task

pytestmark = pytest.mark.virtual_time

S = TaskState


class Offline(Bench):
    def __init__(self, directory):
        super().__init__(directory)
        self.reachable = self.fenced = False
        self.heartbeats = 0
        self.managers = ManagerLink(self.heartbeat, lambda task_id: self.fenced)

    async def heartbeat(self):
        self.heartbeats += 1
        return self.reachable


@pytest.fixture
def bench(tmp_path, monkeypatch):
    monkeypatch.setattr(offline_restart, "MIN_WAIT", 0.01)
    return Offline(tmp_path)


def with_policy(**policy):
    plain = task()
    return replace(plain, spec=replace(plain.spec, restart=RestartPolicy(**{"delay": 0.01, **policy})))


async def test_crashes_are_restarted_in_place_up_to_max_attempts(bench):
    async with bench.agent_running(with_policy(max_attempts=2)):
        for count in (1, 2):
            bench.machine.exit("t1", 3)
            await bench.until(lambda count=count: bench.last("t1").offline_restarts == count)
            assert bench.last("t1").state == S.RUNNING
        bench.machine.exit("t1", 3)
        assert (await bench.reaches("t1", S.FAILED)).exit_code == 3
        assert bench.machine.journal.count("start t1") == 3


async def test_a_new_agent_restarts_a_container_of_the_previous_one(bench):
    async with bench.agent_with(with_policy()):
        await bench.reaches("t1", S.RUNNING)
    bench.machine.exit("t1", 1)
    async with bench.agent():
        await bench.until(lambda: bench.last("t1").offline_restarts == 1)
        assert bench.machine.journal.count("start t1") == 2


@pytest.mark.parametrize("why", ["reachable", "fenced"])
async def test_a_connected_or_fenced_node_does_not_restart_in_place(bench, why):
    setattr(bench, why, True)
    async with bench.agent_running(with_policy()):
        bench.machine.exit("t1", 137)
        assert (await bench.reaches("t1", S.FAILED)).offline_restarts == 0


async def test_a_manager_that_returns_during_the_delay_takes_over(bench):
    async with bench.agent_running(with_policy(delay=3600.0)):
        bench.machine.exit("t1", 1)
        await bench.until(lambda: bench.heartbeats == 1)
        bench.managers.record_contact()
        assert (await bench.reaches("t1", S.FAILED)).exit_code == 1


def test_the_delay_follows_the_restart_policy():
    assert restart_delay(with_policy(delay=2.0), S.FAILED, 3) == 8.0
    assert restart_delay(with_policy(delay=2.0), S.COMPLETE, 0) == 2.0
    assert restart_delay(with_policy(condition="on-failure"), S.COMPLETE, 0) is None
    assert restart_delay(with_policy(condition="none"), S.FAILED, 1) is None
    assert restart_delay(replace(with_policy(), job_iteration=0), S.FAILED, 1) is None
    used = replace(with_policy(max_attempts=3), restarts=2, status=TaskStatus(offline_restarts=1))
    assert restart_delay(used, S.FAILED, 1) is None


async def test_a_service_that_has_never_worked_is_not_restarted_after_its_error(bench):
    async with bench.agent_running(replace(with_policy(condition="on-failure"), unproven=True)):
        bench.machine.exit("t1", 1)
        assert (await bench.reaches("t1", S.FAILED)).offline_restarts == 0
