"""A cluster in the middle of an upgrade: the manager and w2 run this version, and w1 runs the previous release."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm import __version__
from tests.e2e import versions
from tests.e2e.lab_cluster import WEB, LabCluster, web_context
from tests.e2e.protected_stack import ProtectedStack

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture
def swarm(tmp_path: Path) -> Iterator[LabCluster]:
    with LabCluster("s", 1, 2) as cluster:
        versions.install([cluster.lab.machine("w1")], versions.previous_wheel(tmp_path / "wheels"))
        cluster.init()
        cluster.lab.join_all()
        cluster.build(WEB, web_context(cluster.directory))
        yield cluster


@pytest.mark.extended
def test_images_replicas_moves_and_backups_work_with_an_older_node(swarm: LabCluster, tmp_path: Path) -> None:
    assert swarm.nodes()["w1"].description.engine_version != __version__
    swarm.cli("node", "update", "--availability", "pause", "w2")
    stack = ProtectedStack(swarm, tmp_path)
    stack.write("saved")
    swarm.cli("node", "update", "--availability", "active", "w2")
    stack.wait_for_replicas()
    swarm.cli("volume", "backup", "app_data")

    stack.write("moved")
    swarm.cli("volume", "move", "app_data", "w2")
    stack.check("w2", "moved")
    stack.write("returned")
    swarm.cli("volume", "move", "app_data", "w1")
    stack.check("w1", "returned")

    swarm.cli("volume", "restore", "app_data")
    stack.check("w1", "saved")
