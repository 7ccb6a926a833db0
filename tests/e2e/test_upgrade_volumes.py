"""A cluster of 0.6.0, whose replicas and backups name no generation, is upgraded. w2 keeps 0.6.0 until the end."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import NodeState, Volume
from tests.e2e import versions
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.rolling_upgrade import current_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

COMPOSE_FILE = """
x-service: &service
  image: busybox
  command: sleep 1000000
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.role==worker]}}
x-backup: &backup {to: REPOSITORY, secret: backups, every: 24h, keep: {last: 10}}
services:
  refreshed: {<<: *service, volumes: [refreshed:/data]}
  restored: {<<: *service, volumes: [restored:/data]}
  failover: {<<: *service, volumes: [failover:/data]}
  emptied: {<<: *service, volumes: [emptied:/data]}
volumes:
  refreshed: {x-pyswarm: {copies: 3, every: 10s}}
  restored: {x-pyswarm: {copies: 2, every: 1h, backup: *backup}}
  failover: {x-pyswarm: {copies: 2, every: 1h, backup: *backup, failover: 30s}}
  emptied: {x-pyswarm: {copies: 2, every: 1h}}
"""
BACKED_UP = ("app_restored", "app_failover")
HOURLY = (*BACKED_UP, "app_emptied")
"""Within the test, only a new generation refreshes these volumes' replicas. Each has its service's name."""
TIMEOUT = 180.0


@pytest.fixture
def swarm(tmp_path: Path) -> Iterator[LabCluster]:
    cluster = LabCluster("q", 1, 3)
    try:
        versions.install(cluster.lab.machines, versions.previous_wheel(tmp_path / "old", versions.CODE_0_6))
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster
    finally:
        cluster.print_logs()
        cluster.leave()


def test_replicas_and_backups_of_0_6_0_count_and_are_never_overwritten(
    swarm: LabCluster, tmp_path: Path
) -> None:
    deploy_stack(swarm, tmp_path)
    before = {name: get_volume(swarm, name) for name in HOURLY}
    wheel = versions.current_wheel(tmp_path)

    upgrade_nodes(swarm, wheel, "w1", "w3", "m1")
    assert swarm.nodes()["w2"].description.engine_version == "0.6.0"
    wait_for_replicas(swarm, "app_refreshed", "w2", "w3", newer_than=time.time())
    for name, old in before.items():
        volume = get_volume(swarm, name)
        assert (volume.copies, volume.backups.snapshot) == (old.copies, old.backups.snapshot)
    assert not swarm.cli("volume", "ls", "-q", "--filter", f"label={KEPT_OF}")
    statuses = swarm.cli("backup", "--status", "--format", "{{.Name}}: {{.Status}}").splitlines()
    assert {f"{name}: protected" for name in BACKED_UP} <= set(statuses)

    swarm.cli("volume", "restore", "app_restored")
    assert read_rows(swarm, "app_restored", "w1") == ["saved"]
    bring_back_replica(swarm, "app_restored")
    assert read_rows(swarm, "app_restored", "w1") == ["saved", "replicated"]

    swarm.lab.machine("w1").kill()
    swarm.wait_node("w1", NodeState.DOWN, TIMEOUT)
    swarm.cli(
        "volume",
        "update",
        "--node",
        "w3",
        "--accept",
        "replica-passed-over,home-may-still-write",
        "app_emptied",
    )
    assert read_rows(swarm, "app_emptied", "w3") == []
    bring_back_replica(swarm, "app_emptied")
    assert read_rows(swarm, "app_emptied", "w3") == ["saved", "replicated"]
    assert read_rows(swarm, "app_failover", "w2") == ["saved", "replicated"]

    swarm.lab.machine("w1").start()
    swarm.wait_node("w1", NodeState.READY, TIMEOUT)
    upgrade_nodes(swarm, wheel, "w2")
    wait_for_replicas(swarm, "app_refreshed", "w2", "w3", newer_than=time.time())
    assert not list_kept(swarm, "app_refreshed")
    swarm.cli("volume", "restore", "--snapshot", before["app_failover"].backups.snapshot, "app_failover")
    assert read_rows(swarm, "app_failover", "w2") == ["saved"]


def deploy_stack(swarm: LabCluster, directory: Path) -> None:
    """Run the stack on w1. Its backups have one row, its replicas on w2 have two, and its volumes have three."""
    for node in ("w2", "w3"):
        swarm.cli("node", "update", "--availability", "pause", node)
    swarm.cli("secret", "create", "backups", "-", input="RESTIC_PASSWORD=secret\n")
    file = directory / "compose.yml"
    file.write_text(COMPOSE_FILE.replace("REPOSITORY", str(directory / "backups")))
    swarm.cli("stack", "deploy", "-c", str(file), "app")
    write_row(swarm, "saved")
    swarm.cli("volume", "backup", *BACKED_UP)
    write_row(swarm, "replicated")
    swarm.cli("node", "update", "--availability", "active", "w2")
    for name in HOURLY:
        wait_for_replicas(swarm, name, "w2")
    swarm.cli("node", "update", "--availability", "active", "w3")
    write_row(swarm, "unprotected")
    wait_for_replicas(swarm, "app_refreshed", "w2", "w3")


def upgrade_nodes(swarm: LabCluster, wheel: Path, *nodes: str) -> None:
    for node in nodes:
        done = current_cli(swarm, "upgrade", str(wheel), "--node", node)
        assert done.returncode == 0, done.stdout + done.stderr


def write_row(swarm: LabCluster, row: str) -> None:
    for service in (*HOURLY, "app_refreshed"):
        swarm.cli("exec", f"{service}.1", "sh", "-c", f"echo {row} >> /data/rows")


def read_rows(swarm: LabCluster, service: str, node: str) -> list[str]:
    until(lambda: swarm.on(service, node), f"{service} runs on {node}", TIMEOUT)
    return swarm.cli("exec", f"{service}.1", "sh", "-c", "[ ! -e /data/rows ] || cat /data/rows").split()


def get_volume(swarm: LabCluster, name: str) -> Volume:
    return swarm.ask(lambda client: client.get(Volume, name))


def list_kept(swarm: LabCluster, name: str) -> list[Volume]:
    return list(swarm.ask(lambda client: client.volumes([("label", f"{KEPT_OF}={name}")])))


def wait_for_replicas(swarm: LabCluster, name: str, *nodes: str, newer_than: float = 0.0) -> None:
    wanted = {swarm.nodes()[node].id for node in nodes}
    until(
        lambda: wanted == {copy.node_id for copy in get_volume(swarm, name).copies if copy.at > newer_than},
        f"{name} has replicas on {nodes}",
        TIMEOUT,
    )


def bring_back_replica(swarm: LabCluster, name: str) -> None:
    """Wait until w2 has a replica of the new data, and run the advised command for the replica that it had."""
    wait_for_replicas(swarm, name, "w2")
    (kept,) = (volume for volume in list_kept(swarm, name) if volume.node_id == swarm.nodes()["w2"].id)
    command = f"volume copy {kept.spec.name} {name}"
    assert f"`pyswarm {command}`" in " ".join(swarm.cli("why", name, ok=False).split())
    swarm.cli(*command.split())
