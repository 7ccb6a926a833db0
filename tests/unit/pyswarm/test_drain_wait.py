"""A drain is complete when the replicas that have left the node serve elsewhere."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyswarm.diagnosis.convergence.replacements import ReplacementWatch
from pyswarm.objects import NodeDrain
from pyswarm.operations import draining
from tests.unit.cli_manager import CliManager
from tests.unit.manager.orchestrator.staged_volumes import staged

WEB = "create web image=a:1"
PINNED = "create db image=a:1 constraint=node.id==n1"


def drained(*services):
    return staged("node n1", *services, "node n2", "tick 1m", "availability n1 drain")


def states(stage, watch=None):
    replacements = (watch or ReplacementWatch("n1")).assess(
        stage.view.services(), stage.view.tasks(), stage.now
    )
    return {replacement.replica: replacement.state.name for replacement in replacements}


def test_a_replacement_serves_once_it_has_run_for_the_monitor_period():
    stage = drained(WEB, "create agent image=a:1 mode=global")
    assert states(stage) == {"web.1": "STARTING"}
    stage.tick(15)
    assert states(stage) == {"web.1": "SERVING"}


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        (["create web image=hang"], {"web.1": "WAS_BROKEN"}),
        (["create web image=crash"], {"web.1": "WAS_BROKEN"}),
        ([PINNED], {"db.1": "BLOCKED"}),
    ],
)
def test_a_replica_that_cannot_serve_is_not_awaited(services, expected):
    stage = drained(*services)
    stage.tick(15)
    assert states(stage) == expected


def test_a_crash_loop_fails_at_the_deadline_although_the_old_task_is_forgotten():
    stage, watch = drained(WEB), ReplacementWatch("n1")
    states(stage, watch)
    for line in ("cluster history=0", "freeze", "fail web.1", "tick 9m"):
        stage.do(line)
    assert not stage.view.tasks_of_node("n1")
    assert states(stage, watch) == {"web.1": "STARTING"}
    stage.do("tick 2m")
    assert states(stage, watch) == {"web.1": "FAILED"}


def test_a_failure_long_after_the_move_is_not_the_drains():
    stage = drained(WEB)
    for line in ("tick 1h", "freeze", "fail web.1"):
        stage.do(line)
    assert states(stage) == {"web.1": "SERVING"}


def test_wait_names_stranded_replicas_and_nodes_without_the_routes(tmp_path, monkeypatch):
    monkeypatch.setattr(draining, "ROUTES_TIMEOUT", 0)
    stage = drained(WEB, PINNED)
    stage.tick(15)
    with CliManager(tmp_path, objects=list(stage.view.objects())) as manager:
        warnings = manager("node", "update", "--wait", "n1").stderr
    assert "db.1 cannot start on another node: no suitable node" in warnings
    assert "n2 may not route to the moved services" in warnings


def test_a_late_client_gets_the_leaders_verdict_without_a_deadline_or_a_history(tmp_path):
    stage = drained(f"{WEB} update.progress_deadline=0")
    for line in ("cluster history=0", "freeze", "fail web.1", "tick 11m"):
        stage.do(line)
    assert not stage.view.tasks_of_node("n1")
    with CliManager(tmp_path, objects=list(stage.view.objects())) as manager:
        assert (
            "web.1 does not work on its new node" in manager("node", "update", "--wait", "n1", code=1).stderr
        )
        assert "Its drain has failed." in manager("why", "n1").stdout


@pytest.mark.parametrize("leftover", [None, NodeDrain()])
def test_with_an_older_manager_the_client_finds_a_failed_replacement_itself(tmp_path, leftover):
    stage = drained(WEB)
    stage.do("fail web.1")
    (cause,) = {task.status.err for task in stage.view.tasks()} - {""}
    node = stage.view.node("n1")
    description = replace(node.description, engine_version="0.8.0")
    older = replace(node, role="manager", description=description, drain=leftover)
    with CliManager(
        tmp_path, objects=[older if obj is node else obj for obj in stage.view.objects()]
    ) as manager:
        error = manager("node", "update", "--wait", "n1", code=1).stderr
    assert f"web.1 does not work on its new node: {cause}" in error


def test_a_volume_that_stays_hides_no_other_problem(tmp_path, monkeypatch):
    monkeypatch.setattr(draining, "ROUTES_TIMEOUT", 0)
    stage = drained(WEB, f"{PINNED} volume=data")
    stage.tick(15)
    with CliManager(tmp_path, objects=list(stage.view.objects())) as manager:
        error = manager("node", "update", "--wait", "n1", code=1).stderr
    assert "only copy of volume data" in error
    assert "n2 may not route to the moved services" in error
