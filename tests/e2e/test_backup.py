"""A backup, restored on an empty machine with another address."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.host import nodeconfig
from pyswarm.objects import NodeState
from pyswarm.specs import NodeSpec
from tests.e2e.cluster import SLEEPER, busybox_context, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended]

STORE = """
services:
  db:
    image: busybox
    command: sleep 1000000
    stop_signal: SIGKILL
    volumes: [data:/data, more:/more, ./settings:/settings:ro]
volumes:
  data: {{}}
  more: {{x-pyswarm: {{backup: {{to: {backups}, secret: restic, every: 0s, keep: all}}}}}}
"""


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    """m1 is the manager, and w1 is a machine that has not joined."""
    with LabCluster("b", 1, 1) as cluster:
        cluster.init()
        yield cluster


def test_a_backup_is_restored_on_another_machine(swarm: LabCluster, tmp_path: Path) -> None:
    """The backup is encrypted, and is taken with autolock on. Images built in the cluster and the volumes' data are
    restored too, from the file or with restic."""
    file, passphrase = tmp_path / "backup", tmp_path / "passphrase"
    passphrase.write_text("correct horse\n")
    wrong = tmp_path / "wrong"
    wrong.write_text("battery staple\n")
    swarm.cli("swarm", "update", "--autolock=true")
    until(lambda: not (swarm.state / nodeconfig.SEAL_KEY).exists(), "the manager's keys are locked")
    swarm.run_cli("secret", "create", "password", "-", input="hunter2")
    swarm.build("busybox", busybox_context(tmp_path))
    swarm.cli("service", "create", "-d", "--name", "web", "--secret", "password", "busybox", *SLEEPER)
    swarm.run_cli("secret", "create", "restic", "-", input="RESTIC_PASSWORD=12345")
    (tmp_path / "compose.yml").write_text(STORE.format(backups=tmp_path / "restic"))
    (tmp_path / "settings").write_text("shipped")
    swarm.cli("stack", "deploy", "-d", "-p", "shop", str(tmp_path / "compose.yml"))
    (tmp_path / "settings").unlink()
    swarm.wait_running("shop_db", 1)
    swarm.cli("exec", "shop_db.1", "sh", "-c", "echo ten > /data/rows; echo twenty > /more/rows")
    saved = swarm.cli("backup", str(file), "--images", "--volumes", "--passphrase-file", str(passphrase))
    assert "1 images and 2 volumes in" in saved
    assert file.stat().st_mode & 0o777 == 0o600
    tokens = swarm.cli("join-token", "-q", "worker")
    refused = swarm.run_cli("restore", str(file))
    assert refused.returncode == 1
    assert "already part of a swarm" in refused.stderr
    swarm.first.kill()

    other = swarm.lab.machine("w1")
    flags = ("--advertise-addr", other.address, "--cgroup-parent", other.cgroup)
    flags = (*flags, "--link-prefix", other.link.replace("-", ""))
    for without, reason in (((), "is encrypted"), (("--passphrase-file", str(wrong)), "not the passphrase")):
        refused = other.exec("pyswarm", "restore", str(file), *flags, *without)
        assert (refused.returncode, refused.stdout) == (1, "")
        assert reason in refused.stderr
        assert not other.state.exists()
    output = other.pyswarm("restore", str(file), *flags, "--passphrase-file", str(passphrase))
    assert "Loaded images: busybox:latest" in output
    assert "Loaded volumes: shop_data, shop_more" in output
    swarm.first, swarm.state, swarm.run = other, other.state, other.run
    assert swarm.cli("secret", "ls", "--format", "{{.Name}}").split() == ["password", "restic"]
    assert swarm.cli("service", "ls", "--format", "{{.Name}}").split() == ["shop_db", "web"]
    assert swarm.cli("join-token", "-q", "worker") == tokens, "the CA and its secrets are the same"
    swarm.wait_running("web", 1)
    swarm.wait_running("shop_db", 1)
    assert swarm.cli("exec", "shop_db.1", "cat", "/data/rows", "/more/rows") == "ten\ntwenty\n"
    assert swarm.cli("exec", "shop_db.1", "cat", "/settings") == "shipped"
    swarm.cli("exec", "shop_db.1", "sh", "-c", "echo thirty >> /more/rows")
    snapshot = swarm.cli("volume", "backup", "shop_more").split()[1]
    swarm.cli("volume", "verify", "shop_more")
    verified = swarm.cli("backup", "--status", "--format", "{{if .VerifiedAt}}{{.Name}}{{end}}", ok=False)
    assert verified.split() == ["shop_more"]
    swarm.cli("exec", "shop_db.1", "rm", "/more/rows")
    # The restore must wait for the stopped task's cleanup, which these files slow down.
    swarm.cli("exec", "shop_db.1", "sh", "-c", "mkdir /cache && cd /cache && seq 10000 | xargs mkdir")
    assert swarm.cli("volume", "restore", "--only", "--snapshot", snapshot, "shop_more") == "shop_more\n"
    swarm.wait_running("shop_db", 1)
    assert swarm.cli("exec", "shop_db.1", "cat", "/more/rows") == "twenty\nthirty\n"
    _backups_are_used_elsewhere(swarm, tmp_path)
    until(
        lambda: nodeconfig.locked(nodeconfig.load(other.state)), "the restored manager's keys are locked too"
    )
    nodes = swarm.nodes()
    assert nodes["w1"].status.state == NodeState.READY
    assert nodes["w1"].spec.role == "manager"
    assert nodes["m1"].spec == NodeSpec(role="worker")
    assert nodes["m1"].manager_status is None
    swarm.wait_node("m1", NodeState.DOWN)
    swarm.cli("node", "rm", "m1")
    until(
        lambda: all(task.node_id != nodes["m1"].id or task.status.state > 9 for task in swarm.tasks()),
        "moved",
    )
    config = swarm.lab.machine("m1")
    assert config.daemons() == []


def _backups_are_used_elsewhere(swarm: LabCluster, tmp_path: Path) -> None:
    """Read the newest backup of shop_more by its time: into another volume, and as single files."""
    listed = swarm.cli("volume", "backups", "--format", "{{.Cause}} {{.Time}}", "shop_more").split()
    at = ("--at", listed[listed.index("backup") + 1])
    swarm.cli("volume", "create", "staging")
    swarm.cli("volume", "restore", "--from-volume", "shop_more", *at, "staging")
    assert (swarm.state / "agent/volumes/staging/_data/rows").read_text() == "twenty\nthirty\n"
    assert swarm.cli("volume", "extract", *at, "shop_more", "rows", "-") == "twenty\nthirty\n"
    swarm.cli("volume", "extract", "shop_more", "/", str(tmp_path))
    assert (tmp_path / "shop_more/rows").read_text() == "twenty\nthirty\n"
    assert "exists" in swarm.run_cli("volume", "extract", "shop_more", "rows", f"{tmp_path}/shop_more").stderr
    assert " rows\n" in swarm.cli("volume", "files", "shop_more")
    rows = swarm.state / "agent/volumes/shop_more/_data/rows"
    rows.write_text("mistake")
    undo = swarm.cli("volume", "restore", "--path", "rows", "shop_more").partition("--snapshot ")[2][:8]
    assert rows.read_text() == "twenty\nthirty\n"
    assert swarm.cli("volume", "extract", "--snapshot", undo, "shop_more", "rows", "-") == "mistake"
