"""A replica of a Compose-style stack keeps its host name and its anonymous volumes from one task to the next."""

from dataclasses import replace

import pytest

from pyswarm.objects import TaskState
from pyswarm.specs import STACK_LABEL
from pyswarm.workloads import DEFAULTS_LABEL
from tests.golden import stage as stages


@pytest.fixture
def stage(monkeypatch):
    """Services are those of a Compose-style stack, unless they are called `swarm`."""
    changed = stages.changed

    def in_stack(spec, options):
        labels = {} if spec.name == "swarm" else {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}
        return replace(changed(spec, options), labels=labels)

    monkeypatch.setattr(stages, "changed", in_stack)
    stage = stages.Stage()
    stage.do("node n1 n2 n3")
    return stage


def play(stage, *lines):
    for line in lines:
        stage.do(line)
        stage.tick(60)


def running(stage):
    tasks = (t for t in stage.view.tasks() if t.status.state == t.desired_state == TaskState.RUNNING)
    return sorted(tasks, key=lambda task: task.slot)


CHANGES = [
    ["fail db.1"],
    ["update db image=a:2"],
    ["availability n1 drain"],
    ["down n1", "up n1"],
    ["remove db", "create db image=a:1 replicas=2"],
]


@pytest.mark.parametrize("lines", CHANGES)
def test_each_replica_keeps_its_own_host_name(stage, lines):
    play(stage, "create db image=a:1 replicas=2")
    before = running(stage)
    play(stage, *lines)
    assert running(stage)[0].id != before[0].id
    assert [t.default_hostname for t in running(stage)] == [t.default_hostname for t in before]
    assert before[0].default_hostname != before[1].default_hostname


def test_a_task_of_an_earlier_release_passes_on_its_host_name(stage):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    stage._put(replace(old, replica_hostname="", status=replace(old.status, started_at=1.0)))
    play(stage, "update db image=a:2", "fail db.1")
    assert running(stage)[0].default_hostname == old.short_id


def test_a_swarm_task_is_named_after_its_id(stage):
    play(stage, "create swarm image=a:1")
    assert running(stage)[0].default_hostname == running(stage)[0].short_id
