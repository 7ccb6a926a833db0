"""`leave --force` does not silently take the state or the quorum from the other managers."""

from unittest.mock import Mock

import pytest

from cli.machine import leaving
from pyswarm.errors import Conflict
from pyswarm.host import nodeconfig
from pyswarm.objects import ManagerStatus, Node
from pyswarm.specs import NodeSpec
from tests.unit.cli_manager import NODE, CliManager

UP = ManagerStatus(raft_id="1", reachability="reachable")
DOWN = ManagerStatus(raft_id="2", reachability="unreachable")


@pytest.mark.parametrize(
    ("others", "text"), [({"m2": None}, "only this manager has"), ({"m2": UP, "m3": DOWN}, "no quorum")]
)
def test_a_needed_manager_stays(tmp_path, monkeypatch, others, text):
    def decline(warnings):
        raise Conflict(warnings[0])

    monkeypatch.setattr(leaving, "SUCCESSOR_TIMEOUT", 0)
    monkeypatch.setattr(leaving, "stop", Mock(side_effect=AssertionError("it left")))
    nodes = [
        Node(id=id, spec=NodeSpec(role="manager"), manager_status=status)
        for id, status in {NODE: UP, **others}.items()
    ]
    place = str(tmp_path)
    nodeconfig.save(
        nodeconfig.NodeConfig(node_id=NODE, cluster_id="c", role="manager", state_dir=place, run_dir=place)
    )
    with CliManager(tmp_path, objects=nodes), pytest.raises(Conflict, match=text):
        leaving.leave(tmp_path, tmp_path, force=True, confirm=decline)
