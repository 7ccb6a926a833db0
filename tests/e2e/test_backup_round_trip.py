"""A cluster backs itself up and is destroyed. An empty machine restores its volumes and its built image."""

import json
import subprocess
from pathlib import Path

import pytest

from cli.machine.lab import isolation_flags
from pyswarm.restic.repository import Repository
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
from tests.databases import images
from tests.e2e import backup_servers
from tests.e2e.backup_lab import FIXTURES, PASSWORD, destroy_and_restore, lab
from tests.e2e.cluster import busybox_context
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.postgres_log import sql
from tests.fixtures.record_destination import DATABASE_IMAGE

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(600)]

WITH_LOG = sorted(set(FIXTURES.glob("destination-*.tar.xz")) - {FIXTURES / "destination-0.5.0.tar.xz"})
"""See tests/fixtures/record_destination.py."""
STACK = """
services:
  db:
    build: busybox-image
    command: sleep 1000000
    stop_signal: SIGKILL
    volumes: {volumes}
    deploy: {{replicas: {replicas}}}
    x-pyswarm: {{volumes_per_slot: {per_slot}}}
volumes:
  rows:
"""


def deploy(swarm: LabCluster, project: Path, stack: str) -> None:
    swarm.init()
    for machine in swarm.lab.machines[1:-1]:
        swarm.lab.join(machine)
    busybox_context(project)
    (project / "compose.yml").write_text(stack)
    swarm.cli("stack", "deploy", "-p", "shop", str(project / "compose.yml"))


def locks(repository: Repository) -> bytes:
    command = ["restic", "--quiet", "--no-cache", "--no-lock", "list", "locks"]
    return subprocess.check_output(command, env=repository.environment(Path("/")))


@pytest.mark.extended
@pytest.mark.needs("weed")
def test_three_nodes_are_restored_from_s3(tmp_path: Path) -> None:
    secret, replicas = tmp_path / "restic.env", [f"shop_db.{slot}" for slot in (1, 2, 3)]
    with lab(3) as swarm, backup_servers.s3(tmp_path / "server", swarm.lab.gateway) as (to, credentials):
        deploy(swarm, tmp_path, STACK.format(volumes="[rows:/rows]", replicas=3, per_slot="true"))
        assert sorted(swarm.where(swarm.tasks("shop_db"))) == ["m1", "w1", "w2"]
        for replica in replicas:
            swarm.cli("exec", replica, "sh", "-c", f"echo {replica} > /rows/owner")
        setting = ("backup", "--to", to, "--secret-file", str(secret), "--keep", "all")

        secret.write_text(f"{PASSWORD}{credentials}AWS_SECRET_ACCESS_KEY='quoted'\n")
        refusal = swarm.run_cli(*setting).stderr
        assert "cannot be used" in refusal and "quotes around AWS_SECRET_ACCESS_KEY" in refusal
        assert "Is there a repository" not in refusal

        secret.write_text(f"export {PASSWORD}{credentials}")
        assert "keeping all" in swarm.cli(*setting)
        swarm.cli("backup", "--now")
        swarm.cli("backup", "--status")
        assert not locks(Repository(to=data_location(to), secret=data_secret(secret.read_text())))

        destroy_and_restore(swarm, to, secret)
        for replica in replicas:
            assert swarm.lab.machines[-1].pyswarm("exec", replica, "cat", "/rows/owner").strip() == replica


def test_a_destination_that_0_5_0_wrote_restores_whole(tmp_path: Path) -> None:
    """Its stack has one replica with a named and an anonymous volume, and its image was built."""
    subprocess.run(["tar", "-xf", FIXTURES / "destination-0.5.0.tar.xz", "-C", tmp_path], check=True)
    to, secret = str(tmp_path / "backups"), tmp_path / "restic.env"
    secret.write_text(PASSWORD)
    with lab(0) as swarm:
        destroy_and_restore(swarm, to, secret)
        kinds = swarm.lab.machines[-1].pyswarm("exec", "shop_db.1", "cat", "/rows/kind", "/log/kind")
        assert kinds.split() == ["named", "anonymous"]


@pytest.mark.extended
@pytest.mark.parametrize("archive", WITH_LOG, ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_a_recorded_destination_restores_to_a_second_between_two_commits(
    archive: Path, tmp_path: Path
) -> None:
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path], check=True)
    after_order = json.loads((tmp_path / "times.json").read_text())
    (secret := tmp_path / "restic.env").write_text(PASSWORD)
    with lab(0) as swarm:
        machine = swarm.first
        swarm.init()
        images.load(swarm, DATABASE_IMAGE)
        swarm.cli("leave", "--force")  # the machine keeps the image

        source = ("--from", str(tmp_path / "backups"), "--secret-file", str(secret), "--lost", "all")
        place = ("--advertise-addr", machine.address, *isolation_flags(machine))
        print(swarm.cli("restore", *source, "--at", after_order["b"], *place))
        assert sql(machine, "SELECT name FROM orders ORDER BY name").split() == ["a", "b"]
        assert swarm.cli("exec", "shop_app", "cat", "/uploads/logo") == "saved\n"
