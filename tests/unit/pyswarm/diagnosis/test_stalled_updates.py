"""`why` says what an update that does not advance is waiting for, and how to go on."""

from dataclasses import replace

from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import summarize_service
from pyswarm.objects import TaskState, UpdateStatus
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ServiceMode, with_container
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_update_reason
from pyswarm.status.wording import advice, plain_text
from tests.unit.pyswarm.diagnosis.sample_services import NODES, service, task

WEB = service(ServiceMode(replicas=1))
RUNNING = task(1, TaskState.RUNNING, node="n1", started_at=100.0, running_since=100.0)


def updating(state, why, spec=WEB.spec):
    status = with_update_reason(UpdateStatus(state=state), why, None, 100.0)
    return replace(WEB, spec=spec, spec_version=2, previous_spec=WEB.spec, update_status=status)


def at(now, web, *tasks):
    return Snapshot(known=Known(dict(NODES), {web.id: web}), tasks=list(tasks), now=now)


def test_an_update_names_the_step_that_it_awaits():
    step = reason(Code.DEPENDENCY_UNMET, service="migrate", condition="completed")
    wait = reason(Code.UPDATING, reason(Code.WAITING_FOR_DEPENDENCIES, step))
    web = updating("updating", wait, with_container(WEB.spec, image="new"))
    answer = explanations.service(web, at(400.0, web, RUNNING))
    assert "Its update is waiting for migrate (completed)." in answer.said
    assert answer.todo[0] == "Check migrate first: `pyswarm why migrate`."


def test_a_paused_update_whose_tasks_have_recovered_gets_no_advice_to_roll_back():
    failure = reason(Code.TASK_FAILED, reason(Code.EXITED, exit_code=1), task="t")
    web = updating("paused", reason(Code.UPDATE_PAUSED, failure))
    answer = explanations.service(web, at(400.0, web, RUNNING))
    assert answer.said[0].endswith("but its update is still paused.")
    assert answer.todo == ("To complete the update, run `pyswarm service update --force web`.",)
    assert "it runs now" in summarize_service(web, at(400.0, web, RUNNING)).problem.cause
    assert "rollback" in " ".join(explanations.service(web, at(102.0, web, RUNNING)).todo)


def test_a_finishing_task_can_be_ended_by_the_advised_command():
    spec = with_container(WEB.spec, stop_grace_period=1800.0)
    old = replace(
        RUNNING, spec=spec.task, desired_state=TaskState.REMOVE, meta=replace(RUNNING.meta, updated_at=390.0)
    )
    web = replace(WEB, spec=replace(spec, mode=ServiceMode(replicas=0)))
    assert explanations.service(web, at(400.0, web, old)).todo == (
        f"If it will not finish, end it with `pyswarm kill {old.id[:12]}`.",
    )


def test_an_exit_with_0_during_an_update_is_named():
    ended = reason(Code.TASK_FAILED, task="t", exit_code=0)
    assert plain_text(ended) == "a task ended early, with exit code 0"
    assert "`pyswarm service logs web`" in advice(ended, name="web")
    assert advice(reason(Code.TASK_FAILED, task="t"), name="web") == ""
