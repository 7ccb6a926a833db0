"""A replica that is separated from its inherited volumes says so, and can return to them."""

import pytest

from cli.commands.events import event_attributes
from manager.auth.redaction import box
from manager.notifications import problems
from pyswarm.api import EventMessage
from pyswarm.diagnosis import explanations
from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import generated_name
from tests.unit.manager.tasks.replica_steps import mounted, play, running, write
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot


def why(stage):
    return " ".join(text for answer in explanations.stack("shop", snapshot(stage)) for text in answer.said)


def reports(stage, name):
    notices = [
        problem.notice for problem in problems.find(stage.view, {}, stage.now).values() if problem.notice
    ]
    event = EventMessage(action="update", kind="volume", object=box(stage.view.by_name(Volume, name)))
    return (
        why(stage),
        " ".join(notice.body for notice in notices),
        event_attributes(event).get("startedEmpty", ""),
    )


@pytest.mark.parametrize("returns", [True, False])
def test_an_empty_start_is_reported_until_the_user_chooses_the_data(stage, returns):
    play(stage, "create db image=a:1 replicas=3")
    first = running(stage)[0]
    name = write(stage, first, paths=("/data", "/wal"))
    play(stage, f"down {first.node_id}", f"up {first.node_id}")
    assert "Replica 1 started with an empty volume at /data" in why(stage)
    assert "All services are healthy" not in why(stage)
    for text in reports(stage, name):
        assert f"`pyswarm volume update --node {first.node_id} {name}`" in text
    chosen = first.node_id if returns else running(stage)[0].node_id
    play(stage, f"bind {name} {chosen}")
    assert running(stage)[0].node_id == chosen
    assert mounted(running(stage)[0]) == [(name, "/data"), (generated_name(first.id, "/wal"), "/wal")]
    assert reports(stage, name) == ("All services are healthy.", "", "")


def test_each_node_with_earlier_data_is_reported(stage):
    play(stage, "create db image=a:1 replicas=3")
    name = write(stage, running(stage)[0])
    left = []
    for _ in range(2):
        left.append(running(stage)[0].node_id)
        play(stage, f"down {left[-1]}")
    assert all(f"earlier data is on {node}" in text for node in left for text in reports(stage, name)[:2])


def test_an_inherited_volume_follows_a_manual_failover_once_its_node_is_back(stage):
    play(stage, "volume rows copies=2", "create db image=a:1 volume=rows", "copied rows n2")
    name = write(stage, running(stage)[0], paths=("/db",))
    play(stage, "down n1", "bind rows n2")
    assert not [task for task in running(stage) if task.node_id != "n1"]
    play(stage, "up n1")
    (task,) = running(stage)
    assert (name, "/db") in mounted(task)
    assert task.node_id == stage.view.by_name(Volume, name).node_id == "n2"
