"""A crash loop is one problem while it lasts, and explains nothing afterwards."""

from pyswarm.objects import TaskState
from tests.unit.manager.tasks.serving_stage import ServingStage


def crashing():
    stage = ServingStage()
    stage.do("create web image=a:1")
    for _ in range(3):
        stage.do("fail web.1")
        stage.tick(30)
    return stage


def test_a_health_check_that_passes_between_crashes_ends_no_loop():
    stage = crashing()
    stage.change_task("web.1", health="healthy")
    assert stage.verdict().state == "restarting"
    stage.tick(60)
    assert stage.verdict().state == "healthy"


def test_a_repaired_service_that_moves_does_not_get_its_old_crash_as_the_cause(monkeypatch):
    stage = crashing()
    stage.tick(600)
    stage.do("node n2")
    next_state = stage._next_state

    def never_start(task):
        return None if next_state(task) == TaskState.RUNNING else next_state(task)

    monkeypatch.setattr(stage, "_next_state", never_start)
    stage.do("availability n1 drain")
    assert stage.tasks()[-1].status.state < TaskState.RUNNING
    verdict = stage.verdict()
    assert verdict.level == "converging"
    assert "failed" not in " ".join(verdict.answer.said)
