"""A restored copy of a cluster runs no scheduled job until it takes over."""

from dataclasses import replace

import pytest

from pyswarm.errors import Conflict
from pyswarm.objects import Service, TaskState
from pyswarm.rules.tasks.states import live
from tests.golden.stage import Stage

JOB = 'create mail image=a:1 mode=job cron="* * * * *" restart.condition=on-failure concurrency=forbid'


def change_cluster(stage, **fields):
    stage._put(replace(stage.view.cluster, **fields))
    stage.tick(1)


def restored(*lines, series="c/copy"):
    """Return a cluster whose only node was replaced by a restore, which has ended with this backup series."""
    stage = Stage("node old", JOB, *lines, "tick 1s")
    held = tuple(service.id for service in stage.view.services())
    change_cluster(stage, backup_series="c/copy", restoring=True, unrestored_services=held)
    stage.do("down old", "node new", "tick 20m")
    change_cluster(stage, backup_series=series)
    change_cluster(stage, restoring=False, unrestored_services=())
    stage.tick(300)
    return stage


def runs(stage):
    return [task for task in stage.view.tasks() if task.node_id == "new"]


@pytest.mark.parametrize("lines", [(), ("tick 1m",)], ids=["between runs", "during a run"])
def test_jobs_wait_for_the_takeover(lines):
    stage = restored(*lines)
    assert not runs(stage) and not any(map(live, stage.view.tasks()))
    assert stage.view.by_name(Service, "mail").schedule_paused
    change_cluster(stage, backup_series="c+copy")
    stage.tick(60)
    assert TaskState.RUNNING in [task.status.state for task in runs(stage)]


def test_a_restore_that_takes_over_continues_the_interrupted_run():
    (task,) = runs(restored("tick 1m", series="c+copy"))
    assert (task.job_iteration, task.status.state) == (1, TaskState.RUNNING)


@pytest.mark.parametrize("lines", [(), ("tick 1m",)], ids=["between runs", "during a run"])
def test_a_user_can_run_a_job_but_not_resume_it(lines):
    stage = restored(*lines)
    stage.do("force mail")
    stage.tick(5)
    assert [task.status.state for task in runs(stage)] == [TaskState.RUNNING]
    with pytest.raises(Conflict, match="--take-over"):
        stage.do("resume mail")


def test_a_users_pause_outlasts_the_takeover():
    stage = restored()
    stage.do("pause mail")
    change_cluster(stage, backup_series="c+copy")
    stage.tick(120)
    assert not runs(stage)
