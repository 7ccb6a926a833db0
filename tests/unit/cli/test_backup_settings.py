"""The destination of the cluster's automatic backups."""

from pyswarm.objects import Cluster, Secret, Service, Volume
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.specs import (
    BackupSpec,
    ClusterSpec,
    ContainerSpec,
    DataBackupSpec,
    Mount,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.unit.cli_manager import CliManager


def test_a_destination_is_checked_and_holds_its_secret(tmp_path):
    secret = Secret(id="s" * 25, spec=SecretSpec(name="restic", data=b"x"))
    with CliManager(tmp_path, objects=[Cluster(id="cluster"), secret]) as swarm:
        for to, name, error in (("b", "restic", "not a valid backup"), ("/b", "other", "does not exist")):
            assert (
                error in swarm("swarm", "update", "--backup-to", to, "--backup-secret", name, code=1).stderr
            )
        swarm("swarm", "update", "--backup-to", "/b", "--backup-secret", "restic")
        assert "in use by the backups" in swarm("secret", "rm", "restic", code=1).stderr
        swarm("swarm", "update", "--backup-to", "")
        swarm("secret", "rm", "restic")


def test_a_backup_fails_until_the_data_that_it_lacks_is_opted_out(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "pyswarm.operations.backups.on_request.pending_images", lambda *_: ()
    )  # no image worker runs here
    settings = ClusterSpec(backup=BackupSpec(to="/b", secret="restic"), data_backup=DataBackupSpec(every=60))
    task = TaskSpec(container=ContainerSpec(image="a:1", mounts=(Mount(source="logs", target="/logs"),)))
    objects = [
        Cluster(id="cluster", spec=settings),
        Service(id="s", spec=ServiceSpec(name="agent", mode=ServiceMode(kind="global"), task=task)),
        Volume(id="v", spec=VolumeSpec(name="logs")),
        Volume(id="f", spec=VolumeSpec(name="redis.conf", per_node=True, labels={UNTIL_CHANGED_LABEL: ""})),
    ]
    with CliManager(tmp_path, objects=objects) as swarm:
        said = " ".join(swarm("backup", "--now", code=1).stderr.split())
        assert "volume logs is not backed up" in said and "redis.conf" not in said
        swarm("backup", "--status", code=1)
        swarm(*said.split("`")[-2].split()[1:])
        swarm("backup", "--now")
