"""A drain stops a task with volumes only for the last pass of their copy, and only in its turn."""

from dataclasses import replace

import pytest

from manager.data.requests.changes import move_volume
from pyswarm.objects import Finding, TaskState, Volume
from pyswarm.rules.tasks.states import live, running
from pyswarm.rules.volumes.data_loss import drain_notices
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import DATABASE


def running_on(stage: Stage) -> list[str]:
    return sorted(task.node_id for task in stage.view.tasks() if live(task) and running(task))


def become_healthy(stage: Stage) -> None:
    starting = [task for task in stage.view.tasks() if task.status.state == TaskState.STARTING]
    stage._change(lambda tx: [stage._report(tx, task, TaskState.RUNNING) for task in starting])
    stage.tick(1)


def change_move(stage: Stage, name: str = "data", **changes: str) -> None:
    volume = stage.view.by_name(Volume, name)
    stage._put(replace(volume, move=replace(volume.move, **changes)))


def drained_replicas(options: str = "") -> Stage:
    """Drain a node with three slowly starting replicas, each with its own volume."""
    create = f"create db image=hang:1 volume=data volumes_per_slot=true replicas=3 {options}"
    stage = Stage("node n1", create, "node n2")
    become_healthy(stage)
    stage.do("availability n1 drain")
    return stage


@pytest.mark.parametrize(("parallelism", "left"), [(1, [2, 1, 0]), (2, [1, 0]), (0, [0])])
def test_replicas_stop_when_the_previous_ones_run_again(parallelism, left):
    stage = drained_replicas(f"update.parallelism={parallelism}")
    for count in left:
        stage.tick(30)
        stage.new_leader()
        assert running_on(stage).count("n1") == count
        become_healthy(stage)
    assert running_on(stage) == ["n2"] * 3


def test_the_next_replica_waits_for_the_delay():
    stage = drained_replicas("update.delay=20")
    stage.tick(30)
    become_healthy(stage)
    stage.tick(18)
    assert running_on(stage) == ["n1", "n1", "n2"]
    stage.tick(2)
    assert running_on(stage) == ["n1", "n2"]


def test_a_replica_that_stays_unhealthy_holds_the_next_until_the_deadline():
    stage = drained_replicas("update.progress_deadline=60")
    stage.tick(59)
    assert running_on(stage) == ["n1", "n1"]
    stage.tick(2)
    assert running_on(stage) == ["n1"]


def test_a_replica_that_is_down_elsewhere_uses_up_a_turn():
    stage = Stage("node n1 n2", "create db image=hang:1 volume=data volumes_per_slot=true replicas=2")
    become_healthy(stage)
    stage.do("fail db.n2", "availability n1 drain", "tick 1m")
    assert running_on(stage) == ["n1"]
    become_healthy(stage)
    assert running_on(stage) == ["n2"]


@pytest.mark.parametrize("first", ["data", "uploads"])
def test_a_service_and_its_dependency_are_not_down_together(first):
    stage = Stage(
        "node n1",
        "create db image=hang:1 volume=data",
        "create web image=hang:1 volume=uploads depends=db:healthy",
    )
    become_healthy(stage)
    become_healthy(stage)
    stage.do("node n2", "freeze", "availability n1 drain")
    change_move(stage, first, phase="copied")
    stage.do("thaw")
    for expected in (["n1"], ["n2"], ["n2", "n2"]):
        stage.tick(30)
        assert running_on(stage) == expected
        become_healthy(stage)


def test_a_failed_move_tries_another_node():
    stage = Stage(*DATABASE, "freeze", "availability n1 drain")
    change_move(stage, error="No space left")
    assert running_on(stage) == ["n1"]
    stage.do("thaw")
    stage.tick(30)
    assert running_on(stage) == ["n3"]
    assert not stage.view.by_name(Volume, "data").failed_targets


def test_a_node_that_is_short_of_space_is_tried_last():
    stage = Stage(*DATABASE)
    findings = (Finding(check="disk", text="the disk is 91% full"),)
    stage._node("n2", lambda node: replace(node, description=replace(node.description, findings=findings)))
    stage.do("availability n1 drain")
    assert stage.view.by_name(Volume, "data").node_id == "n3"


@pytest.mark.parametrize(("remedy", "target"), [("move", "n3"), ("drain again", "n2"), ("add a node", "n4")])
def test_a_database_keeps_running_if_every_move_fails(remedy, target):
    stage = Stage(*DATABASE, "freeze", "availability n1 drain")
    for _ in ("n2", "n3"):
        change_move(stage, error="No space left")
    stage.do("thaw", "tick 1h", "new-leader")
    volume = stage.view.by_name(Volume, "data")
    assert running_on(stage) == ["n1"] and "No space left" in volume.trouble
    (notice,) = drain_notices(stage.view.node("n1"), [], [volume], list(stage.view.services()), [])
    assert "stays on n1, because its move failed" in notice

    if remedy == "move":
        stage._change(lambda tx: move_volume(tx, volume, "n3"))
    elif remedy == "drain again":
        stage.do("availability n1 active")
        stage.do("availability n1 drain")
    else:
        stage.do("node n4")
    stage.tick(30)
    assert running_on(stage) == [target]


def test_a_database_keeps_running_until_its_only_target_returns():
    stage = Stage(*DATABASE, "down n3", "freeze", "availability n1 drain", "down n2", "tick 5m", "thaw")
    assert running_on(stage) == ["n1"]
    stage.do("up n2")
    stage.tick(30)
    assert running_on(stage) == ["n2"]
