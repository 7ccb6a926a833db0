"""Services that exit with 0: set-up steps run once, servers come back, and a restart loop names its fix."""

from dataclasses import replace

import pytest

from pyswarm.diagnosis import explanations
from pyswarm.objects import Service
from pyswarm.rules.services.convergence.deadline import FAILS, ProgressDeadline
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.states import live, running
from tests.unit.pyswarm.diagnosis.staged_diagnosis import played, snapshot

DISRUPTIONS = ["availability n1 drain", "down n1", "shutdown n1", "forget-node n1"]


@pytest.mark.parametrize("event", [*DISRUPTIONS, "redeploy web", "new-leader"])
def test_a_completed_step_does_not_run_again(event):
    start = ("create web image=once restart.condition=on-failure", "node n2", "tick 10")
    stage, answer = played(*start, event, "tick 60")
    assert answer.well
    assert [task.id for task in stage.view.tasks()] == [task.id for task in played(*start)[0].view.tasks()]


@pytest.mark.parametrize("event", [*DISRUPTIONS, "update web image=b"])
def test_a_server_that_was_stopped_comes_back(event):
    stage, _ = played(
        "create web image=a restart.condition=on-failure", "node n2", "tick 10", event, "tick 90"
    )
    (task,) = filter(live, stage.view.tasks())
    assert running(task) and task.meta.created_at >= stage.now - 90


def test_a_restart_loop_names_the_fix_and_ends_the_wait():
    stage, _ = played("create web image=a", *["complete web.1", "tick 6"] * 2)
    deadline, advice = ProgressDeadline(stage.now), []
    for command in ["complete web.1", "tick 6"] * 7:
        stage.do(command)
        service, cluster = stage.view.by_name(Service, "web"), snapshot(stage)
        assert " ".join(explanations.service(service, cluster).said).count("`restart: on-failure`") == 1
        advice.append(
            deadline.over([assess(service, cluster.tasks, stage.now, cluster.known)], [service], stage.now)
        )
    assert not advice[0] and FAILS in advice
    assert len(explanations.service(service, replace(cluster, now=stage.now + 100)).said) == 1
