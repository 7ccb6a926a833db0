"""A drain is complete when the replicas that have left the node serve elsewhere."""

from pyswarm.operations import draining
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager

WEB = "create web image=a:1"
PINNED = "create db image=a:1 constraint=node.id==n1"


def drained(*services):
    return Stage("node n1", *services, "node n2", "tick 1m", "availability n1 drain")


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
    stage.do("cluster history=0", "freeze", "fail web.1", "tick 11m")
    assert not stage.view.tasks_of_node("n1")
    with CliManager(tmp_path, objects=list(stage.view.objects())) as manager:
        assert (
            "web.1 does not work on its new node" in manager("node", "update", "--wait", "n1", code=1).stderr
        )
        assert "Its drain has failed." in manager("why", "n1").stdout


def test_a_volume_that_stays_hides_no_other_problem(tmp_path, monkeypatch):
    monkeypatch.setattr(draining, "ROUTES_TIMEOUT", 0)
    stage = drained(WEB, f"{PINNED} volume=data")
    stage.tick(15)
    with CliManager(tmp_path, objects=list(stage.view.objects())) as manager:
        error = manager("node", "update", "--wait", "n1", code=1).stderr
    assert "only copy of volume data" in error
    assert "n2 may not route to the moved services" in error
