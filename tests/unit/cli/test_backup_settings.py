"""The destination of the cluster's automatic backups."""

from pyswarm.objects import Cluster, Secret
from pyswarm.specs import SecretSpec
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
