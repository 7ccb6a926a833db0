"""Managers with damaged etcd data recover without a backup that a user made."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from manager.data.state_backups import files
from manager.keys.sealer import Sealer
from manager.store import backup
from pyswarm.host import nodeconfig
from pyswarm.objects import NodeState, kind_of, unique_name
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root]

STACK = """
services:
  db:
    image: busybox
    command: sleep 1000000
    stop_signal: SIGKILL
    volumes: [data:/data, ./settings:/settings:ro]
volumes:
  data:
"""


@pytest.fixture
def swarm(request: pytest.FixtureRequest) -> Iterator[LabCluster]:
    with LabCluster("b", *request.param) as cluster:
        cluster.init()
        yield cluster


def damage_log(state: Path) -> None:
    with min((state / "etcd/data/member/wal").glob("*.wal")).open("r+b") as file:
        file.seek(600)
        file.write(b"\xff" * 512)


@pytest.mark.extended
@pytest.mark.parametrize("swarm", [(1, 2)], indirect=True)
def test_the_only_manager_is_restored_in_place_and_from_a_destination(
    swarm: LabCluster, tmp_path: Path
) -> None:
    sealer, directory = Sealer.load(swarm.state / nodeconfig.SEAL_KEY), swarm.state / files.DIRECTORY
    swarm.build("busybox", busybox_context(tmp_path))
    (tmp_path / "compose.yml").write_text(STACK)
    (tmp_path / "settings").write_text("shipped")
    (tmp_path / "secret").write_text("RESTIC_PASSWORD=12345\n")
    swarm.cli("stack", "deploy", "-p", "shop", str(tmp_path / "compose.yml"))
    swarm.cli("exec", "shop_db.1", "sh", "-c", "echo ten > /data/rows")
    swarm.lab.join(swarm.lab.machine("w1"))
    swarm.cli("node", "update", "--label-add", "disk=ssd", "w1")
    swarm.cli("secret", "create", "restic", str(tmp_path / "secret"))
    repository = tmp_path / "repository"
    swarm.cli("swarm", "update", "--autolock", "--backup-to", str(repository), "--backup-secret", "restic")
    until(lambda: any(repository.glob("snapshots/*")), "the state is sent")
    protection = ("backup", "--status", "--format", "{{.Name}}: {{.Status}}")
    until(
        lambda: swarm.cli(*protection, ok=False) == "cluster: protected\nshop_data: not protected\n",
        "it is shown",
    )
    swarm.cli("config", "create", "last", str(tmp_path / "settings"))
    until(
        lambda: "last" in map(unique_name, files.load(files.listed(directory)[0].path, sealer).objects),
        "the change is backed up",
    )
    key = swarm.cli("unlock-key", "--rotate", "-q")

    swarm.first.kill()
    damage_log(swarm.state)
    swarm.first.start()
    until(lambda: "locked" in swarm.run_cli("service", "ls").stderr, "the manager waits for its key")
    refusal = swarm.run_cli("unlock", input=key).stderr
    advice = re.findall("`pyswarm restore (.*?)`", refusal)
    assert advice, refusal
    until(lambda: "this node only" in swarm.run_cli("ps").stderr, "the agent answers instead")
    for command in (["ps"], ["node", "ls"]):
        assert f"`pyswarm restore {advice[0]}`" in swarm.run_cli(*command).stderr
    assert advice[0] in swarm.cli("backup", "--list").splitlines()[1]
    restored = swarm.run_cli("restore", advice[0], input=key)
    assert restored.returncode == 0, restored.stderr
    assert swarm.cli("unlock-key", "-q") == key
    swarm.wait_node("w1", NodeState.READY)
    until(
        lambda: swarm.run_cli("exec", "shop_db.1", "cat", "/data/rows", "/settings").stdout == "ten\nshipped",
        "the service runs with its data",
    )

    swarm.first.kill()
    fresh = swarm.lab.machine("w2")
    restored = fresh.exec(
        *("pyswarm", "restore", "--from", str(repository), "--secret-file", str(tmp_path / "secret")),
        *("--advertise-addr", fresh.address, "--cgroup-parent", fresh.cgroup),
        *("--link-prefix", fresh.link.replace("-", "")),
    )
    assert restored.returncode == 1 and "volume shop_data: it has no backup" in restored.stderr
    assert f"run on w1: pyswarm rejoin {fresh.address}:2378" in restored.stdout
    swarm.lab.machine("w1").pyswarm("rejoin", fresh.address)
    shown = fresh.pyswarm("node", "inspect", "--format", "{{.Status.State}} {{.Spec.Labels.disk}}", "w1")
    assert shown.split() == ["ready", "ssd"]
    fresh.pyswarm("backup", str(tmp_path / "whole"))
    assert {"service", "secret", "chunk"} <= set(map(kind_of, backup.load(tmp_path / "whole").objects))


@pytest.mark.extended
@pytest.mark.parametrize("swarm", [(3, 0)], indirect=True)
def test_a_damaged_manager_rejoins_only_with_a_quorum(swarm: LabCluster) -> None:
    def voters() -> set[str]:
        statuses = (node.manager_status for node in swarm.nodes().values())
        return {s.raft_id for s in statuses if s is not None and s.raft_id and s.reachability == "reachable"}

    intact, damaged = swarm.lab.machine("m2"), swarm.lab.machine("m3")
    swarm.lab.join(intact)
    swarm.lab.join(damaged)
    until(lambda: len(voters()) == 3, "all managers vote")
    before = voters()
    intact.kill()
    damaged.kill()
    damage_log(damaged.state)
    damaged.start()
    until(lambda: "rejoins by itself" in damaged.exec("pyswarm", "node", "ls").stderr, "the cause is named")
    saved = swarm.run_cli("backup", str(swarm.directory / "backup"))
    assert saved.returncode == 0 and "Using the automatic backup" in saved.stderr
    assert not (damaged.state / "etcd/former").exists()

    intact.start()
    until((damaged.state / "etcd/former").exists, "the damaged data is set aside")
    until(lambda: len(voters()) == 3 and len(voters() - before) == 1, "the manager votes as a new member")
