"""Only databases, migrations and scrubs see copied data until the scrubs have succeeded."""

from dataclasses import replace

import pytest

from manager.data.replacements.requests import Subject, stage_replacement
from manager.data.replicas.replication import groups_to_back_up
from manager.releases import scrubs
from manager.releases.outcome import health
from manager.services.desired import update_service
from pyswarm.api import ReplacementRequest
from pyswarm.objects import Volume
from pyswarm.rules.tasks.states import running
from pyswarm.specs import STACK_LABEL, BackupSpec, Dependency

STAGING = {STACK_LABEL: "staging"}


@pytest.fixture
def stage(stage):
    stage.do("volume data")
    data = stage.view.by_name(Volume, "data")
    spec = replace(data.spec, labels=STAGING, backup=BackupSpec(to="/offsite", secret="restic"))
    stage._put(replace(data, spec=spec, node_id="n1", stored_on="n1"))
    stage.do(
        "create db image=postgres:16 volume=data",
        "create web image=web:1",
        "create worker image=web:1",
        "create mail image=mail:1 mode=job restart.condition=none cron=@hourly",
        "create import image=mail:1 mode=job restart.condition=on-failure",
    )
    for service in list(stage.view.services()):
        stage._put(replace(service, spec=replace(service.spec, labels=STAGING)))
    change(stage, "web", scrub=("anonymize",), depends_on=(Dependency(service="worker"),))
    stage.tick(60)
    return stage


def change(stage, name, **fields):
    service = stage.view.service_named(name)
    stage._change(lambda tx: update_service(tx, service, replace(service.spec, **fields)))
    stage.tick(1)


def replace_data(stage, source="shop", id="first000"):
    begin = {"volumes": ("data",), "paused": ("web", "worker"), "fills_first": True}
    for action, fields in (("begin", begin), ("stop", {}), ("commit", {})):
        request = ReplacementRequest(action=action, id=id, stack="staging", **fields)
        stage._change(lambda tx, r=request: stage_replacement(tx, Subject("staging", source_stack=source), r))
        stage.tick(1)
    stage.tick(10)


def list_running(stage):
    return {task.service_name for task in stage.view.tasks() if running(task)}


def due(stage):
    return stage.view.by_name(Volume, "data").scrub


def test_the_scrub_follows_the_migration_and_all_else_follows_the_scrub(stage):
    change(stage, "web", pre_deploy=("migrate",))
    replace_data(stage)
    migration = stage.view.service_named("web").pre_deploy_job
    assert list_running(stage) == {"db", migration}

    stage.do(f"complete {migration}.1", "tick 1", "new-leader", "tick 60")
    assert list_running(stage) == {"db", due(stage).job}
    assert not list(groups_to_back_up(stage.view))

    stage.do(f"complete {due(stage).job}.1", "tick 10")
    assert list_running(stage) == {"db", "web", "worker", "import"}
    assert not scrubs.list_jobs(stage.view, "staging") and list(groups_to_back_up(stage.view))


def test_the_scrub_follows_the_steps_that_its_service_awaits(stage):
    for name in ("migrate", "export"):
        stage.do(f"create {name} image=web:1 restart.condition=none")
        step = stage.view.service_named(name)
        stage._put(replace(step, spec=replace(step.spec, labels=STAGING)))
    change(stage, "migrate", depends_on=(Dependency(service="worker"),))
    for name, step in (("web", "migrate"), ("import", "export")):
        stage.do("tick 60", f"complete {step}.1")
        change(
            stage, name, depends_on=(Dependency(service=step, condition="service_completed_successfully"),)
        )
    replace_data(stage)
    assert list_running(stage) == {"db", "migrate"}

    stage.do("complete migrate.1", "tick 10")
    assert list_running(stage) == {"db", due(stage).job}

    stage.do(f"complete {due(stage).job}.1", "tick 10")
    assert list_running(stage) == {"db", "web", "worker", "export"}


def test_the_scrub_does_not_wait_for_a_stopped_step(stage):
    """A temporary copy's are stopped until it has its data."""
    change(stage, "worker", stopped=True)
    change(
        stage, "web", depends_on=(Dependency(service="worker", condition="service_completed_successfully"),)
    )
    replace_data(stage)
    assert list_running(stage) == {"db", due(stage).job}


def test_after_a_failed_migration_nothing_starts(stage):
    change(stage, "web", pre_deploy=("migrate",))
    replace_data(stage)
    stage.do(f"fail {stage.view.service_named('web').pre_deploy_job}.1", "tick 200")
    assert list_running(stage) == {"db"}
    assert "pre_deploy command of web failed" in due(stage).failure.text


def test_the_deploy_that_mends_a_scrub_answers_for_the_held_services(stage):
    replace_data(stage)
    stage.do(f"fail {due(stage).job}.1", "tick 1")
    assert "worker" in health(stage.view, list(stage.view.services()), 0.0).paused


def test_only_a_scrub_that_succeeds_releases_the_data(stage):
    replace_data(stage)
    stage.do(f"fail {due(stage).job}.1", "tick 1", "new-leader", "tick 10")
    change(stage, "worker", mode=replace(stage.view.service_named("worker").spec.mode, replicas=3))
    assert list_running(stage) == {"db"} and due(stage).failure

    change(stage, "web", scrub=())
    assert list_running(stage) == {"db"} and "no longer has" in due(stage).failure.text

    change(stage, "web", scrub=("mended",))
    stage.do(f"fail {due(stage).job}.1", "tick 1")
    stage._change(lambda tx: scrubs.retry(tx, "staging"))
    stage.tick(2)
    stage.do(f"complete {due(stage).job}.1", "tick 10")
    assert due(stage) is None and {"web", "worker"} <= list_running(stage)


def test_the_stacks_own_data_ends_a_scrub_and_gets_none(stage):
    replace_data(stage)
    replace_data(stage, source="", id="second00")
    assert due(stage) is None and not scrubs.list_jobs(stage.view, "staging")
    assert {"db", "web", "worker"} <= list_running(stage)
