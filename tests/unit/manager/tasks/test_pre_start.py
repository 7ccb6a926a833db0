"""One task runs a service's `pre_start` hooks, while the other replicas wait."""

import pytest

from pyswarm.objects import TaskState
from pyswarm.rules.tasks.states import running
from pyswarm.specs import PreStartHook, with_container
from tests.golden import stage as stages


@pytest.fixture
def stage(monkeypatch):
    changed, hooks = stages.changed, (PreStartHook(command=("migrate",)),)
    monkeypatch.setattr(stages, "changed", lambda *given: with_container(changed(*given), pre_start=hooks))
    return stages.Stage("node n1 n2 n3")


def released(stage):
    return [task for task in stage.view.tasks() if task.desired_state == TaskState.RUNNING]


@pytest.mark.parametrize(
    ("replicas", "event", "runs"),
    [
        (3, "new-leader", 1),
        (1, "scale web 3", 1),
        (1, "fail web.1", 1),
        (3, "force web", 2),
        (3, "update web image=v2", 2),
    ],
)
def test_the_hooks_run_once_for_each_version(stage, replicas, event, runs):
    stage.do(f"create web image=v1 replicas={replicas}", "tick 1m", event, "tick 5m")
    [service] = stage.view.services()
    assert sum(map(running, stage.view.tasks())) == service.replicas
    assert sum(task.runs_pre_start for task in stage.view.tasks()) == runs


@pytest.mark.parametrize("event", ["reject web.{slot}", "down {node}"])
def test_another_replica_takes_over_hooks_that_have_not_succeeded(stage, event):
    stage.do("freeze")
    stage.do("create web image=v1 replicas=3")
    [first] = released(stage)
    stage.do(event.format(slot=first.slot, node=first.node_id))
    [second] = released(stage)
    assert first.runs_pre_start and second.runs_pre_start and second.id != first.id
