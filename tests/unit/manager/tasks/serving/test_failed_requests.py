"""What visitors get counts: in the verdict on a running service, and in the trial of a new version."""

from dataclasses import replace

import pytest

from manager.notifications import problems
from manager.tasks.serving.trials import ERROR_PATIENCE
from pyswarm.specs import NO_CHECK
from pyswarm.status.codes import Code
from tests.unit.manager.tasks.serving_stage import ServingStage


def running_site(options="replicas=2 update.order=start-first", visitors=20, image="good:1"):
    stage = ServingStage()
    stage.do(f"create web image={image} domain_port=80 {options}")
    stage.visitors = visitors
    stage.wait(30)
    return stage


def alarms(stage):
    found = problems.find(stage.view, {}, stage.now).values()
    return [alarm for alarm in found if alarm.notice and alarm.key.startswith("service/")]


def test_a_site_that_works_is_checked_only_at_its_start():
    stage = running_site()
    assert [(task.status.answers[0].status, task.asked_at) for task in stage.tasks()] == [(200, 0), (200, 0)]
    assert stage.verdict().state == "healthy"
    assert stage._planner.timers.next() is None or stage._planner.timers.next() > stage.now + 5


@pytest.mark.parametrize(
    ("behaviour", "pages", "detail"),
    [
        ("errors", 1, " (GET / for web.localhost gets status 500)"),
        ("hanging", 0, " (GET / for web.localhost gets no answer)"),
        ("api", 3, ""),
        ("api", 1, ""),
        ("empty", 1, ""),
    ],
)
def test_an_outage_is_reported_and_restarts_nothing(behaviour, pages, detail):
    stage = running_site()
    ids = [task.id for task in stage.tasks()]
    stage.overrides["good:1"], stage.pages, stage.lost_pages = behaviour, pages, int(pages == 1)
    stage.wait(3)
    verdict = stage.verdict()
    assert (verdict.level, verdict.state) == ("unhealthy", "failing")
    assert verdict.problem.cause == f"100% of the requests for web.localhost fail{detail}"
    [alarm] = alarms(stage)
    assert (alarm.notice.title, alarm.extra_grace) == ("Service web fails its requests", 0)
    assert alarm.log_task_id == verdict.problem.log_of and alarm.log_task_id in ids
    stage.overrides.clear()
    stage.wait(3)
    assert stage.verdict().state == "healthy" and not alarms(stage)
    assert [task.id for task in stage.tasks()] == ids


@pytest.mark.parametrize("behaviour", ["api", "empty"])
def test_a_crawler_on_one_broken_page_raises_no_alarm(behaviour):
    stage = running_site()
    stage.overrides["good:1"], stage.lost_pages = behaviour, 0
    stage.wait(60)
    assert stage.verdict().state == "healthy"


def test_static_files_do_not_hide_an_outage():
    stage = running_site()
    stage.overrides["good:1"], stage.static_requests = "errors", 30
    stage.wait(3)
    assert stage.verdict().problem.cause.startswith("40% of the requests for web.localhost fail (GET /")
    assert [alarm.extra_grace for alarm in alarms(stage)] == [0]


def test_a_server_without_get_is_healthy():
    assert running_site(image="webhook:1", visitors=0).verdict().state == "healthy"


def test_one_hanging_replica_is_named():
    stage = running_site(visitors=1)
    stage.overrides[stage._task("web.2").id] = "hanging"
    stage.wait(3)
    assert stage.verdict().state == "degraded"
    assert "that reach web.2 fail" in stage.verdict().problem.cause


def test_an_outage_outlasts_its_visitors_and_its_leader():
    stage = running_site()
    stage.overrides["good:1"] = "errors"
    stage.wait(3)
    stage.visitors = 0
    stage.proxies.clear()
    stage.new_leader()
    stage.wait(120)
    assert stage.verdict().level == "unhealthy"
    stage.overrides.clear()
    stage.wait(2)
    assert stage.verdict().state == "healthy"


def test_a_stopped_dependency_is_named():
    stage = ServingStage()
    stage.do("create db image=db")
    stage.do("create web image=good:1 domain_port=80 depends=db:started")
    stage.do("scale db 0")
    stage.overrides["good:1"], stage.visitors = "errors", 20
    stage.wait(3)
    assert stage.verdict().problem.cause.endswith("and its dependency db is not running")


def test_a_first_deploy_only_warns():
    stage = running_site(image="errors:1", visitors=0)
    verdict = stage.verdict()
    assert (verdict.progress.verdict, verdict.level, verdict.state) == ("stable", "warning", "failing")
    assert verdict.progress.warnings[0].startswith("GET / for web.localhost gets status 500.")


def test_a_failing_check_is_forgotten_once_visitors_are_served(monkeypatch):
    stage = running_site(image="errors:1", visitors=0)
    monkeypatch.setattr(stage, "_answers", lambda task: (500, 200))
    stage.visitors = 20
    stage.wait(2)
    stage.visitors = 0
    stage.wait(60)
    assert stage.verdict().state == "healthy"


@pytest.mark.parametrize("visitors", [0, 20])
@pytest.mark.parametrize("options", ["update.order=start-first replicas=2", "replicas=2", "replicas=1"])
def test_a_release_that_answers_500_is_rolled_back_before_it_gets_a_visitor(options, visitors):
    stage = running_site(f"{options} update.failure_action=rollback", visitors)
    stage.do("update web image=errors:2")
    stage.wait(int(ERROR_PATIENCE) + 15)
    assert stage.update_state() == "rollback_completed"
    assert stage._service("web").update_status.rollback_reason.find(Code.FAILS_UNLIKE_OLD_TASKS)
    assert not any(t.status.running_since for t in stage.tasks() if t.spec.container.image == "errors:2")
    assert set(stage.serving_images()) == {"good:1"}


def test_a_paused_release_keeps_its_retries_from_visitors():
    stage = running_site()
    stage.do("update web image=errors:2")
    stage.wait(120)
    assert (stage.update_state(), stage.serving_images()) == ("paused", ["good:1", "good:1"])
    assert stage.verdict().state == "update failed"


def test_the_only_replica_of_a_paused_release_serves_what_it_can():
    stage = running_site("replicas=1")
    stage.do("update web image=errors:2")
    stage.wait(60)
    assert (stage.update_state(), stage.serving_images()) == ("paused", ["errors:2"])
    assert stage.verdict().state == "failing"


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_release_that_passes_its_check_but_fails_its_visitors_is_rolled_back(replicas):
    stage = running_site(f"replicas={replicas} update.order=start-first update.failure_action=rollback")
    stage.do("update web image=api:2")
    stage.wait(60)
    assert stage.update_state() == "rollback_completed"
    assert stage.serving_images() == ["good:1"] * replicas


@pytest.mark.parametrize("visitors", [0, 20])
@pytest.mark.parametrize("options", ["update.order=start-first replicas=2", "replicas=1"])
def test_a_database_outage_is_reported_but_not_blamed_on_the_release(options, visitors):
    stage = running_site(options, visitors)
    stage.overrides |= {"good:1": "errors", "good:2": "errors"}
    stage.wait(1)
    stage.do("update web image=good:2")
    stage.wait(40)
    assert stage.update_state() == "completed"
    assert stage.verdict().state == "failing"


def test_an_outage_that_begins_during_the_trial_is_not_blamed_on_the_release():
    stage = running_site("replicas=3 update.order=start-first")
    stage.do("update web image=good:2")
    stage.wait(1)
    stage.overrides |= {"good:1": "errors", "good:2": "errors"}
    stage.wait(60)
    assert stage.update_state() == "completed"


def test_a_new_version_may_wait_for_a_service_that_changes_with_it():
    stage = ServingStage()
    stage.do("create db image=db")
    stage.do("create web image=good:1 domain_port=80 depends=db:started")
    stage.wait(10)
    stage.overrides["good:2"] = "errors"
    stage.do("update db image=hang")
    stage.do("update web image=good:2")
    stage.wait(120)
    stage.do("update db image=db:2")
    stage.wait(5)
    stage.overrides.clear()
    stage.wait(10)
    assert (stage.update_state(), stage.serving_images()) == ("completed", ["good:2"])


def test_a_neighbour_that_never_gets_ready_does_not_hold_up_the_verdict_for_ever():
    stage = ServingStage()
    stage.do("create db image=db replicas=2 update.order=start-first")
    stage.do("create web image=good:1 domain_port=80 depends=db:started update.order=start-first")
    stage.visitors = 20
    stage.wait(10)
    stage.do("update db image=hang")
    stage.do("update web image=api:2")
    stage.wait(330)
    assert stage.update_state() == "paused"


def test_a_server_that_is_still_starting_gets_longer():
    stage = running_site()
    stage.overrides["good:2"] = "booting"
    stage.do("update web image=good:2")
    stage.wait(50)
    assert (stage.update_state(), stage.serving_images()) == ("updating", ["good:1", "good:1"])
    stage.wait(15)
    assert stage.update_state() == "paused"


def test_a_task_that_may_be_migrating_its_data_is_awaited_and_fails_but_is_not_stopped():
    stage = running_site("defaults=compose volume=data update.progress_deadline=3m")
    stage.do("update web image=booting:2")
    stage.wait(120)
    assert stage.update_state() == "updating"
    stage.wait(70)
    assert stage.update_state() == "paused"
    stage.overrides["booting:2"] = "good"
    stage.wait(10)
    assert (stage.update_state(), len(stage.tasks())) == ("completed", 2)


def test_the_check_can_be_turned_off():
    stage = running_site()
    stage.change_spec("web", domains=(replace(stage._service("web").spec.domains[0], check=NO_CHECK),))
    stage.do("update web image=errors:2")
    stage.wait(30)
    assert (stage.update_state(), stage.verdict().state) == ("completed", "healthy")


def test_an_update_replaces_one_replica_until_it_knows_what_visitors_get():
    stage = running_site("replicas=3 update.order=start-first")
    stage.report_delay = 3
    stage.do("update web image=api:2")
    stage.wait(40)
    assert (stage.update_state(), stage.serving_images().count("good:1")) == ("paused", 2)


def test_the_trial_of_a_quiet_site_waits_for_a_few_requests():
    stage = running_site("replicas=1 update.order=start-first update.failure_action=rollback", visitors=1)
    stage.do("update web image=api:2")
    stage.wait(30)
    assert stage.update_state() == "updating"
    stage.visitors = 3
    stage.wait(20)
    assert stage.update_state() == "rollback_completed"


@pytest.mark.parametrize("answers_after", [20, 70])
def test_a_further_replica_is_held_back_while_it_warms_up_but_is_never_rejected(answers_after):
    stage = running_site("replicas=1")
    [first] = stage.tasks()
    stage.overrides |= {"good:1": "booting", first.id: "good"}
    stage.do("scale web 2")
    stage.wait(answers_after)
    assert len(stage.serving_images()) == (1 if answers_after < 60 else 2)
    stage.overrides.clear()
    stage.wait(2)
    assert len(stage.serving_images()) == len(stage.tasks()) == 2


@pytest.mark.parametrize(("lost_pages", "state"), [(1, "healthy"), (3, "failing")])
def test_several_lost_pages_are_an_outage_beside_a_static_home_page(lost_pages, state):
    stage = running_site()
    stage.overrides["good:1"], stage.static_requests, stage.lost_pages = "api", 30, lost_pages
    stage.wait(3)
    assert stage.verdict().state == state


@pytest.mark.parametrize(("lost_pages", "state"), [(1, "completed"), (3, "paused")])
def test_a_release_that_loses_several_pages_fails(lost_pages, state):
    stage = running_site()
    stage.static_requests, stage.lost_pages = 30, lost_pages
    stage.do("update web image=api:2")
    stage.wait(50)
    assert stage.update_state() == state
