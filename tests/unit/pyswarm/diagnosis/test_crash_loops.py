"""A crash loop is one problem while it lasts, and explains nothing afterwards."""

import pytest

from pyswarm.objects import TaskState
from tests.unit.manager.tasks.serving_stage import ServingStage


def crashing(times=3):
    stage = ServingStage()
    stage.do("create web image=a:1")
    for _ in range(times):
        stage.do("fail web.1")
        while stage.tasks()[-1].status.state != TaskState.RUNNING:
            stage.tick(5)
        stage.tick(20)
    return stage


def test_a_health_check_that_passes_between_crashes_ends_no_loop():
    stage = crashing()
    stage.change_task("web.1", health="healthy")
    assert stage.verdict().state == "restarting"
    stage.tick(60)
    assert stage.verdict().state == "healthy"


def test_a_service_that_crashes_every_20_seconds_is_well_only_once_it_has_been_stable():
    stage = crashing(1)
    for _ in range(4):
        stage.do("fail web.1")
        while stage.tasks()[-1].status.state != TaskState.RUNNING:
            assert not stage.verdict().is_well
            stage.tick(5)
        stage.tick(20)
        verdict = stage.verdict()
        assert not verdict.is_well and verdict.answer.said[0].startswith("Restarting")
    stage.tick(40)
    assert stage.verdict().is_well


@pytest.mark.parametrize(("crashes", "stable_for"), [(3, 600), (6, 60)])
def test_a_repaired_service_that_moves_does_not_get_its_old_crash_as_the_cause(
    monkeypatch, crashes, stable_for
):
    stage = crashing(crashes)
    stage.tick(stable_for)
    assert stage.verdict().state == "healthy"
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
