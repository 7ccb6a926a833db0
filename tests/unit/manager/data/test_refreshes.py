"""A stack that gets another's data runs neither its jobs nor its unmigrated app on it."""

from dataclasses import replace

import pytest

from manager.core.closing import switch
from manager.data.replacements.refreshes import DATABASE_WAIT
from manager.data.replacements.requests import Subject, stage_replacement
from manager.services.desired import create_service
from pyswarm.api import LEASE, ReplacementRequest
from pyswarm.identity.one_off import one_off
from pyswarm.objects import DatabaseFiles, MountContent, Volume
from pyswarm.rules.tasks.states import running
from pyswarm.specs import STACK_LABEL, Dependency

STAGING = {STACK_LABEL: "staging"}


@pytest.fixture
def stage(stage):
    stage.do("volume data")
    data = stage.view.by_name(Volume, "data")
    stage._put(replace(data, spec=replace(data.spec, labels=STAGING), node_id="n1", stored_on="n1"))
    stage.do(
        "create db image=db:1 volume=data",
        "create web image=web:1",
        "create mail image=mail:1 mode=job restart.condition=none cron=@hourly",
    )
    for name, command in (("db", ()), ("web", ("migrate",)), ("mail", ())):
        service = stage.view.service_named(name)
        stage._put(replace(service, spec=replace(service.spec, labels=STAGING, pre_deploy=command)))
    stage.tick(3600)
    assert list_running(stage) == {"db", "web", "mail"}
    return stage


def send(stage, action, **fields):
    request = ReplacementRequest(action=action, id="first000", stack="staging", **fields)
    stage._change(lambda tx: stage_replacement(tx, Subject("staging", source_stack="shop"), request))
    stage.tick(0)


def refresh(stage, *actions):
    send(stage, "begin", volumes=("data",), paused=("web",), fills_first=True)
    for action in actions:
        send(stage, action)
    stage.tick(1)


def list_running(stage):
    return {task.service_name for task in stage.view.tasks() if running(task)}


def job_of(stage, name="web"):
    return stage.view.service_named(name).pre_deploy_job


def migrate(stage):
    """Commit a refresh, and return the name of the job that the leader starts."""
    refresh(stage, "stop", "commit")
    stage.tick(10)
    return job_of(stage)


def test_the_commit_ends_the_current_run_and_pauses_the_schedule(stage):
    refresh(stage, "stop", "commit")
    assert "mail" not in list_running(stage)
    stage.tick(10)
    stage.do(f"complete {job_of(stage)}.1")
    stage.tick(7200)
    assert list_running(stage) == {"db", "web"}
    assert stage.view.service_named("mail").job_status.failure is None

    stage._change(lambda tx: switch(tx, "staging", is_open=True))
    stage.tick(1)
    assert "mail" not in list_running(stage), "no run is caught up"
    stage.tick(3600)
    assert "mail" in list_running(stage)


def test_an_abandoned_refresh_pauses_nothing(stage):
    refresh(stage, "stop")
    stage.tick(LEASE + 1)
    assert list_running(stage) == {"db", "web", "mail"}
    assert not stage.view.service_named("mail").schedule_paused


def test_the_leader_runs_the_migration_and_the_app_waits_however_long_that_takes(stage):
    data = MountContent(
        source="data", target="/data", database=DatabaseFiles(engine="postgres", version="15")
    )
    stage._put(replace(stage.view.service_named("db"), contents=(data,)))
    refresh(stage, "stop", "commit")
    assert list_running(stage) == {"db"}, "the database has only just started"
    stage.do("new-leader", "tick 10", "new-leader")
    stage.tick(3 * DATABASE_WAIT)
    job = job_of(stage)
    assert list_running(stage) == {"db", job}

    stage.do(f"complete {job}.1")
    assert list_running(stage) == {"db", "web"}
    assert stage.view.service_named(job) is None and not stage.view.service_named("web").is_pre_deploy_due


def test_the_commands_run_one_at_a_time_and_dependencies_first(stage):
    stage.do("create api image=web:1")
    api = stage.view.service_named("api")
    spec = replace(api.spec, labels=STAGING, pre_deploy=("seed",), depends_on=(Dependency(service="web"),))
    stage._put(replace(api, spec=spec))
    job = migrate(stage)
    assert job in list_running(stage) and not job_of(stage, "api")

    stage.do(f"complete {job}.1", "tick 1")
    assert job_of(stage, "api") in list_running(stage)


def test_the_job_of_an_older_client_waits_for_the_leaders(stage):
    job = migrate(stage)
    second = one_off(stage.view.service_named("web").spec, "pre-deploy-abcdef", ("migrate",))
    stage._change(lambda tx: create_service(tx, second))
    stage.tick(60)
    assert list_running(stage) == {"db", job}

    stage.do(f"complete {job}.1")
    assert list_running(stage) == {"db", "web", second.name}


@pytest.mark.parametrize("mode", ["", "mode=job"])
def test_a_step_runs_again_on_the_new_data_before_the_app_starts(stage, mode):
    stage.do(f"create migrate image=web:1 restart.condition=none {mode}", "complete migrate.1")
    step, web = map(stage.view.service_named, ("migrate", "web"))
    stage._put(replace(step, spec=replace(step.spec, labels=STAGING)))
    awaited = Dependency(service="migrate", condition="service_completed_successfully")
    stage._put(replace(web, spec=replace(web.spec, pre_deploy=(), depends_on=(awaited,))))
    refresh(stage, "stop")
    send(stage, "commit")
    stage.tick(3 * DATABASE_WAIT)
    assert list_running(stage) == {"db", "migrate"}

    stage.do("complete migrate.1")
    assert list_running(stage) == {"db", "web"}


@pytest.mark.parametrize("ending", ["fail {}.1", "remove {}"])
def test_a_command_that_does_not_succeed_stays_due_and_is_repeated_only_for_newer_data(stage, ending):
    stage.do(ending.format(migrate(stage)), "tick 1", "new-leader", "tick 600")
    assert list_running(stage) == {"db", "web"}
    assert stage.view.service_named("web").is_pre_deploy_due

    scratch = stage.view.by_name(Volume, "data.new-first000")
    stage._change(lambda tx: tx.delete(scratch))
    job = migrate(stage)
    assert list_running(stage) == {"db", job}
