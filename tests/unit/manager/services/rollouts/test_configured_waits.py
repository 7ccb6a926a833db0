"""No deadline counts a wait that the user has configured, and a stop that needed SIGKILL is reported."""

from dataclasses import replace

import pytest

from manager.releases.outcome import decide
from pyswarm.diagnosis import health
from pyswarm.objects import StackRevision, Task, TaskState, TaskStatus
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.tasks.states import live, running, wanted
from pyswarm.rules.tasks.stopping import HOOK_TIMEOUT, describe_kill, grace_period, is_stopping, stop_time
from pyswarm.specs import ContainerSpec, Hook, TaskSpec
from tests.unit.manager.nodes.staged_reboots import phases, power_off, request
from tests.unit.manager.notifications.watched_stage import Watched
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot

WORKER = "create web image=old stop_grace_period=2h"
JOB = 5400


class Working(Watched):
    """A task of the image `old` needs `JOB` seconds to stop."""

    def _next_state(self, task):
        state = super()._next_state(task)
        is_busy = (
            task.spec.container.image == "old" and running(task) and self.now < task.meta.updated_at + JOB
        )
        return None if state == TaskState.SHUTDOWN and is_busy else state

    def progress(self):
        cluster = snapshot(self)
        return health.progress_of(self.web, cluster.tasks, self.now, cluster.known)

    def release(self, *commands):
        """Return the outcome of a release with these commands, and the seconds that it took."""
        names, began = tuple(service.spec.name for service in self.view.services()), self.now
        revision = StackRevision(id="r", changed=names, services=names, started_at=began, applied_at=began)
        deadline = ProgressDeadline(began)
        self.do(*commands)
        while (outcome := decide(self.view, revision, self.now, deadline)) is None:
            assert self.now < began + 86_400
            self.tick(20)
        return outcome, self.now - began


@pytest.mark.parametrize(
    ("before", "change"),
    [
        ([WORKER], ["update web image=new"]),
        ([f"{WORKER} replicas=2", "cluster history=0"], ["update web image=new"]),
        ([f"{WORKER} host_port=80"], ["update web image=new"]),
        ([f"{WORKER} volume=data"], ["update web image=new"]),
        ([f"{WORKER} replicas=2"], ["scale web 1"]),
        ([WORKER], ["force web"]),
        (["create web image=new stop_grace_period=2h", "update web image=old"], ["rollback web"]),
        (["create web image=old"], ["update web image=new stop_grace_period=2h"]),
        ([WORKER], ["update web image=new stop_grace_period=1s"]),
        ([WORKER, "create app image=a depends=web:healthy"], ["update web image=new", "update app image=b"]),
    ],
    ids=[
        "update",
        "no history",
        "port",
        "volume",
        "scale",
        "restart",
        "rollback",
        "raised",
        "lowered",
        "dependent",
    ],
)
def test_a_release_waits_for_a_worker_to_finish(before, change):
    stage = Working(*before)
    outcome, seconds = stage.release(*change)
    assert outcome.failure is None
    assert seconds >= JOB
    assert not any(map(is_stopping, stage.view.tasks()))


def test_the_wait_is_explained_and_raises_no_alarm():
    stage = Working(WORKER)
    assert stage.after("update web image=new", seconds=1800) == []
    assert [lag.reason for lag in stage.progress().lagging] == ["the previous task is finishing, up to 2h"]


def test_the_deadline_runs_again_once_the_worker_has_finished():
    outcome, seconds = Working(WORKER).release("update web image=hang")
    assert outcome.failure is not None
    assert JOB + 500 < seconds < JOB + 700


def test_a_node_that_never_stops_the_worker_fails_the_release():
    outcome, seconds = Working("create web image=busy stop_grace_period=1h volume=data").release(
        "update web image=new"
    )
    assert outcome.failure is not None
    assert 3600 < seconds < 3600 + 700


def test_the_deadline_follows_the_start_period():
    outcome, seconds = Working("create web image=a").release("update web image=hang start_period=2h")
    assert outcome.failure is not None
    assert 7200 + 500 < seconds < 7200 + 700


def test_a_rollback_waits_for_its_own_delay():
    stage = Working("create web image=a replicas=3 rollback.delay=1h", "update web image=b")
    outcome, seconds = stage.release("rollback web")
    assert outcome.failure is None
    assert seconds >= 7200


def test_a_drain_keeps_its_turns_and_does_not_give_up():
    stage = Working(f"{WORKER} replicas=2", "node n2")
    stage.do("availability n1 drain")
    for _ in range(2 * JOB // 60 + 2):
        assert all(replica.is_moving for replica in stage.view.node("n1").drain.replicas)
        assert any(live(task) and running(task) for task in stage.view.tasks())
        stage.tick(60)
    assert [task.node_id for task in stage.view.tasks() if running(task)] == ["n2", "n2"]


def test_a_reboot_waits_for_a_worker_to_leave():
    stage = Working(WORKER, "node n2")
    request(stage, "n1")
    stage.tick(JOB - 60)
    assert phases(stage) == {"n1": "leaving"}
    stage.tick(120)
    assert phases(stage) == {"n1": "rebooting"}


def test_a_reboot_waits_for_a_worker_that_stays_until_the_shutdown():
    stage = Working(f"{WORKER} volume=data")
    request(stage, "n1")
    power_off(stage)
    stage.tick(JOB)
    assert phases(stage) == {"n1": "rebooting"}


def test_every_old_task_gets_a_raised_period_before_its_turn():
    stage = Working("create web image=old replicas=3")
    stage.do("update web image=new stop_grace_period=1m replicas=2")
    old = [task for task in stage.view.tasks() if task.spec.container.image == "old"]
    assert [grace_period(task) for task in old] == [60, 60, 60]
    assert any(map(wanted, old))


@pytest.mark.parametrize("command", ["scale web 0", "remove web"])
def test_a_killed_task_stays_on_record_until_commands_have_seen_it(command):
    stage = Working(WORKER, command)
    (task,) = stage.view.tasks()
    stage._put(replace(task, status=replace(task.status, state=TaskState.SHUTDOWN, killed_after=7200.0)))
    assert [describe_kill(task).argument("period") for task in stage.view.tasks()] == ["2h"]
    stage.tick(1)
    assert not list(stage.view.tasks())


def task_with(**container):
    return Task(id="t", spec=TaskSpec(container=ContainerSpec(**container)))


def test_a_stop_has_time_for_requests_hooks_and_the_exit():
    task = task_with(stop_grace_period=60, pre_stop=(Hook(command=("true",)),))
    assert stop_time(task) == HOOK_TIMEOUT + 60
    assert stop_time(replace(task, proxied=True)) == 60 + HOOK_TIMEOUT + 60


@pytest.mark.parametrize(("killed_after", "period"), [(90.0, "1m30s"), (0.0, None)])
def test_a_kill_is_told_from_other_ends(killed_after, period):
    ended = TaskStatus(state=TaskState.SHUTDOWN, exit_code=137, killed_after=killed_after)
    kill = describe_kill(replace(task_with(), status=ended))
    assert (kill and kill.argument("period")) == period
