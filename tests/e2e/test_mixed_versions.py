"""A cluster in the middle of an upgrade: the manager and w2 run this version, and w1 runs the last release."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm import __version__
from pyswarm.objects import Volume
from tests.e2e import versions
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.root]

STACK = """
services:
  db:
    image: {image}
    stop_grace_period: 1s
    command: sleep 1000000
    volumes: [data:/data, wal:/wal]
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
volumes:
  data: &protected
    x-pyswarm: {{copies: 2, every: 10s, backup: {{to: {repository}, secret: backups}}}}
  wal: *protected
"""


@pytest.fixture
def swarm(tmp_path: Path) -> Iterator[LabCluster]:
    cluster = LabCluster("s", 1, 2)
    try:
        versions.install([cluster.lab.machine("w1")], versions.former_wheel(tmp_path / "wheels"))
        cluster.init()
        cluster.lab.join_all()
        cluster.build(WEB, web_context(cluster.directory))
        yield cluster
    finally:
        cluster.leave()


def test_images_replicas_moves_and_backups_work_with_an_older_node(swarm: LabCluster, tmp_path: Path) -> None:
    def volumes() -> list[Volume]:
        return [
            swarm.ask(lambda client, name=name: client.get(Volume, name)) for name in ("app_data", "app_wal")
        ]

    def write(text: str) -> None:
        swarm.cli("exec", "app_db.1", "sh", "-c", f"echo {text} | tee /data/f /wal/f")

    def check(node: str, text: str) -> None:
        until(lambda: swarm.on("app_db", node), f"the service runs on {node}")
        assert swarm.cli("exec", "app_db.1", "cat", "/data/f", "/wal/f").split() == [text, text]

    assert swarm.nodes()["w1"].description.engine_version != __version__
    assert swarm.run_cli("secret", "create", "backups", "-", input="RESTIC_PASSWORD=x\n").returncode == 0
    file = tmp_path / "compose.yml"
    file.write_text(STACK.format(image=WEB, repository=tmp_path / "backups"))
    swarm.cli("node", "update", "--availability", "pause", "w2")
    swarm.cli("stack", "deploy", "-c", str(file), "app")
    write("saved")
    swarm.cli("node", "update", "--availability", "active", "w2")
    until(lambda: all(volume.copies for volume in volumes()), "the older node's volumes have replicas")
    swarm.cli("volume", "backup", "app_data")

    write("moved")
    swarm.cli("volume", "move", "app_data", "w2")
    check("w2", "moved")
    write("returned")
    swarm.cli("volume", "move", "app_data", "w1")
    check("w1", "returned")

    swarm.cli("volume", "restore", "app_data")
    check("w1", "saved")
