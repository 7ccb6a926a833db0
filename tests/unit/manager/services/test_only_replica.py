"""The managers' part in sparing a service's only task when its health check times out."""

from dataclasses import replace

import pytest

from manager.dispatcher.assignments import same_for_agent
from manager.networks.members import healthy
from pyswarm.rules.tasks.states import wanted
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.golden.stage import Stage

SINGLE = ("node n1", "create db image=a:1 defaults=compose")


def test_a_running_task_learns_whether_it_is_the_only_replica():
    stage = Stage(*SINGLE)
    [alone] = stage.view.tasks()
    assert alone.only_replica
    stage.do("scale db 2")
    tasks = {task.id: task for task in stage.view.tasks()}
    assert [task.only_replica for task in tasks.values()] == [False, False]
    assert not same_for_agent(alone, tasks[alone.id])
    stage.do("scale db 1")
    assert [task.only_replica for task in stage.view.tasks() if wanted(task)] == [True]


@pytest.mark.parametrize(("code", "served"), [(Code.HEALTH_CHECK_TIMES_OUT, True), (Code.UNHEALTHY, False)])
def test_only_timeouts_leave_an_unhealthy_task_its_traffic(code, served):
    [task] = Stage(*SINGLE).view.tasks()
    status = with_error(replace(task.status, health="unhealthy"), reason(code), 1.0)
    assert healthy(replace(task, status=status)) == served
