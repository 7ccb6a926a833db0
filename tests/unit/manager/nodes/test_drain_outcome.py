"""The leader records the replicas of a drained node until they serve elsewhere."""

from dataclasses import replace

import pytest

from manager.nodes.drain_outcome import DrainRecorder
from tests.golden.stage import Stage

WEB = "create web image=a:1"
PINNED = "create db image=a:1 constraint=node.id==n1"
DRAIN = "availability n1 drain"


def drained(*services, then=(DRAIN,)):
    return Stage("node n1", *services, "node n2", "tick 1m", *then)


def outcome(stage):
    drain = stage.view.node("n1").drain
    return drain.phase, {replica.name: replica.state for replica in drain.replicas}


def test_a_replica_has_arrived_once_it_has_run_for_the_monitor_period():
    stage = drained(WEB, "create agent image=a:1 mode=global")
    assert outcome(stage) == ("moving", {"web.1": "starting"})
    stage.tick(15)
    assert outcome(stage) == ("done", {})
    assert stage.view.node("n1").drain.has_replacements
    stage.do("freeze", "fail web.1", "tick 1h")
    assert outcome(stage) == ("done", {})
    stage.do("availability n1 active")
    assert stage.view.node("n1").drain is None


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        (["create web image=hang"], {"web.1": "was_broken"}),
        (["create web image=crash"], {"web.1": "was_broken"}),
        ([PINNED], {"db.1": "blocked"}),
        ([f"{WEB} volume=data"], {}),
    ],
)
def test_a_drain_ends_without_the_replicas_that_cannot_serve(services, expected):
    assert outcome(drained(*services, then=(DRAIN, "tick 1m"))) == ("done", expected)


@pytest.mark.parametrize("options", ["", "update.progress_deadline=0"])
def test_a_crash_loop_fails_at_the_deadline_across_leaders_and_a_repair_clears_that(options):
    crash = (DRAIN, "cluster history=0", "freeze", "fail web.1", "tick 9m", "new-leader")
    stage = drained(f"{WEB} {options}", then=crash)
    assert outcome(stage) == ("moving", {"web.1": "starting"})
    stage.do("tick 2m")
    assert outcome(stage) == ("failed", {"web.1": "failed"})
    stage.do("thaw")
    stage.do("tick 1m")
    assert outcome(stage) == ("done", {})


def test_the_verdict_comes_when_the_leader_stops_a_replica_without_a_replacement():
    service = f"{WEB} update.order=start-first update.progress_deadline=0"
    stage = drained(service, then=("freeze", DRAIN, "tick 599"))
    assert outcome(stage) == ("moving", {"web.1": "starting"})
    stage.tick(2)
    assert outcome(stage) == ("failed", {"web.1": "failed"})


def test_a_removed_service_leaves_the_record():
    assert outcome(drained(PINNED, then=(DRAIN, "tick 1m", "remove db"))) == ("done", {})


def recorded(stage, **fields):
    """Return what a leader stores for the drained node, if it finds the node with these fields."""
    node = stage.view.node("n1")
    view = stage.view.with_only(
        replace(node, **fields) if obj is node else obj for obj in stage.view.objects()
    )
    (written,) = DrainRecorder().plan(view, [("node", "n1")], stage.now).puts
    return written.drain


def test_a_drain_from_an_earlier_release_gets_its_record_from_the_history():
    stage = drained(WEB, PINNED, then=(DRAIN, "tick 1h"))
    (replica,) = recorded(stage, drain=None).replicas
    assert (replica.name, replica.state) == ("db.1", "blocked")
    assert "no suitable node" in replica.reason.text
