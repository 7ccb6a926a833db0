"""A cluster of the previous release, with a consistency group, its replicas and its backups, is upgraded."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.objects import NodeState, Volume
from tests.e2e import versions
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context
from tests.e2e.protected_stack import ProtectedStack
from tests.e2e.rolling_upgrade import current_cli
from tests.unit.answers import check_output

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1200)]


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    with LabCluster("s", 1, 2) as cluster:
        wheel = versions.previous_wheel(cluster.directory / "wheels")
        versions.install(cluster.lab.machines, wheel)
        cluster.init()
        cluster.lab.join_all()
        cluster.build(WEB, web_context(cluster.directory))
        yield cluster


def test_the_group_fails_over_and_is_restored_from_its_old_backup(swarm: LabCluster, tmp_path: Path) -> None:
    swarm.cli("node", "update", "--availability", "pause", "w2")
    stack = ProtectedStack(swarm, tmp_path, "failover: 1m")
    stack.write("saved")
    swarm.cli("node", "update", "--availability", "active", "w2")
    stack.wait_for_replicas()
    swarm.cli("volume", "backup", "app_data")
    old_backup = swarm.ask(lambda client: client.get(Volume, "app_data")).backups.snapshot

    upgrade = current_cli(swarm, "upgrade", "--format=json", str(versions.current_wheel(tmp_path)))
    assert upgrade.returncode == 0, upgrade.stdout + upgrade.stderr
    assert "w1" in [each["node"] for each in check_output("upgrade", upgrade.stdout, 0)["upgraded"]]
    stack.check("w1", "saved")
    assert swarm.cli("volume", "ls", "--quiet").split() == ["app_data", "app_wal"], "no replica was set aside"

    stack.write("upgraded")
    stack.wait_for_replicas(newer_than=time.time())
    swarm.lab.machine("w1").kill()
    swarm.wait_node("w1", NodeState.DOWN)
    until(lambda: swarm.on("app_db", "w2"), "the service fails over", 300)
    stack.check("w2", "upgraded")

    swarm.cli("stack", "rm", "app")
    swarm.cli("volume", "restore", "--snapshot", old_backup, "app_data")
    swarm.cli("stack", "deploy", "-c", str(tmp_path / "compose.yml"), "app")
    stack.check("w2", "saved")
