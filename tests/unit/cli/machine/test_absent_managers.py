"""A manager that does not take part says why."""

from cli.machine import joining
from pyswarm.diagnosis import explanations
from pyswarm.host import daemons, manager_findings
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import ManagerStatus, Node, NodeState, NodeStatus
from pyswarm.rules.tasks.up_to_date import Known


def test_join_shows_once_what_keeps_its_manager_out(tmp_path, monkeypatch, capsys):
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path))
    manager_findings.report(config.run, "manager-join", "its address is taken", "")
    monkeypatch.setattr(daemons, "poll_pause", lambda waited: config.socket.touch() or 0)
    joining._wait_manages(config)
    assert capsys.readouterr().err == "Waiting, because its address is taken\n"


def test_why_suggests_unlocking_an_unreachable_manager():
    unreachable = ManagerStatus(reachability="unreachable")
    node = Node(id="m", status=NodeStatus(state=NodeState.READY), manager_status=unreachable)
    (advice,) = explanations.node(node, explanations.Snapshot(known=Known(), tasks=[], now=0.0)).todo
    assert "`pyswarm unlock`" in advice
