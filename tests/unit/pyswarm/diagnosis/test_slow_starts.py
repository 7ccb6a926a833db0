"""An application that is simply starting gets no advice. One that stays unready does."""

from dataclasses import replace

import pytest

from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import summarize_service
from pyswarm.objects import TaskState, UpdateStatus
from pyswarm.remote.wait import reason_of
from pyswarm.rules.services.convergence.causes import obstacles
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ServiceMode
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error, with_waiting
from tests.unit.pyswarm.diagnosis.sample_services import NODES, service, task

WEB = service(ServiceMode(replicas=1))
UPDATED = replace(WEB, previous_spec=WEB.spec, update_status=UpdateStatus(state="updating"))
BEGAN = 100.0
FOLLOW = ("Follow its progress with `pyswarm service ps web`.",)


def starting(error=None, **status):
    started = task(1, TaskState.STARTING, node="n1", started_at=BEGAN, **status)
    return replace(started, status=with_error(started.status, error, BEGAN))


def after(seconds, replica, web=WEB):
    return Snapshot(known=Known(dict(NODES), {web.id: web}), tasks=[replica], now=BEGAN + seconds)


REFUSED = reason(Code.UNHEALTHY, output="refused")
OTHER_PORT = starting(reason(Code.LISTENS_ON_OTHER_PORT, ports=22, port=3000))


@pytest.mark.parametrize("web", [WEB, UPDATED])
@pytest.mark.parametrize(
    ("replica", "remedy"),
    [
        (OTHER_PORT, "Set the domain's `port`"),
        (starting(reason(Code.NOT_LISTENING, port=3000)), "once it listens"),
        (starting(reason(Code.LISTENS_ON_OTHER_ADDRESS, addresses="127.0.0.1:3000", port=3000)), "0.0.0.0"),
        (starting(reason(Code.NOT_SERVING_TLS, port=3000)), "`protocol: https`"),
        (starting(message=REFUSED.text, failed_check=REFUSED), "should be ready by now"),
    ],
)
def test_advice_comes_only_after_a_usual_start(replica, remedy, web):
    early, late = after(60, replica, web), after(90, replica, web)
    assert not list(obstacles(replica, early.now))
    assert summarize_service(web, early).problem is None
    assert explanations.service(web, early).todo == FOLLOW
    assert not explanations.task(replica, early).todo

    assert list(obstacles(replica, late.now))
    assert remedy in summarize_service(web, late).problem.remedy
    assert remedy in explanations.service(web, late).todo[0]


@pytest.mark.parametrize(
    ("seconds", "text"), [(60, "waiting for port 3000"), (90, "listens on 22, not 3000")]
)
def test_a_closed_port_is_first_a_step_of_the_start(seconds, text):
    cluster = after(seconds, OTHER_PORT)
    [lag] = assess(WEB, cluster.tasks, cluster.now, cluster.known).lagging
    assert reason_of(lag) == f"web.1: starting: {text}"
    assert explanations.service(WEB, cluster).said[1] == f"web.1: {text}."
    assert text in explanations.task(OTHER_PORT, cluster).said[0]


def test_a_check_that_can_never_pass_is_reported_early():
    replica = starting(reason(Code.HEALTH_CHECK_NOT_FOUND, program="curl", output="not found"))
    assert "Add curl" in summarize_service(WEB, after(15, replica)).problem.remedy


@pytest.mark.parametrize(("seconds", "todo"), [(60, FOLLOW), (90, ("Check db first: `pyswarm why db`.",))])
def test_a_dependency_gets_time_to_start(seconds, todo):
    unmet = reason(Code.DEPENDENCY_UNMET, service="db", condition="healthy")
    replica = with_waiting(task(1, TaskState.READY), reason(Code.WAITING_FOR_DEPENDENCIES, unmet), BEGAN)
    assert summarize_service(WEB, after(seconds, replica)).problem is None
    assert explanations.service(WEB, after(seconds, replica)).todo == todo
