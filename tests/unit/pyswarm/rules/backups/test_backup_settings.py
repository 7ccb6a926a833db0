"""A volume's effective backup settings, and the data repository."""

from dataclasses import replace

import pytest

from pyswarm.errors import Invalid
from pyswarm.objects import Volume
from pyswarm.rules.volumes.backup_rules import DEFAULT_SCHEDULE, backup_settings, data_location, data_secret
from pyswarm.specs import BackupSpec, ClusterSpec, DataBackupSpec, Driver, VolumeSpec

STATE_ONLY = ClusterSpec(backup=BackupSpec(to="/mnt/b", secret="restic"))
EVERYTHING = replace(STATE_ONLY, data_backup=DataBackupSpec(every=3600, keep={"daily": "7"}))
INHERITED = BackupSpec(to="/mnt/b/volumes", secret="restic", every=3600, keep={"daily": "7"})
OWN = BackupSpec(to="/mnt/own", secret="own")
ONLY_TO = replace(OWN, inherited=("every", "keep", "point_in_time"))
ONLY_EVERY = BackupSpec(to="", secret="", every=60, inherited=("keep", "point_in_time"))


@pytest.mark.parametrize(
    ("spec", "cluster", "expected"),
    [
        (VolumeSpec(), EVERYTHING, INHERITED),
        (VolumeSpec(), STATE_ONLY, None),
        (VolumeSpec(backup=OWN), EVERYTHING, OWN),
        (VolumeSpec(backup=ONLY_TO), EVERYTHING, replace(OWN, every=3600, keep={"daily": "7"})),
        (VolumeSpec(backup=ONLY_TO), ClusterSpec(), replace(OWN, every=86_400, keep=DEFAULT_SCHEDULE.keep)),
        (VolumeSpec(backup=ONLY_EVERY), EVERYTHING, replace(INHERITED, every=60)),
        (VolumeSpec(backup=ONLY_EVERY), STATE_ONLY, None),
        (VolumeSpec(backup=ONLY_EVERY, labels={"pyswarm.backup": "false"}), EVERYTHING, None),
        (VolumeSpec(labels={"pyswarm.backup": "false"}), EVERYTHING, None),
        (VolumeSpec(labels={"pyswarm.kept-of": "data"}), EVERYTHING, None),
        (VolumeSpec(per_node=True), EVERYTHING, None),
        (VolumeSpec(driver=Driver(name="local", options={"type": "nfs"})), EVERYTHING, None),
    ],
)
def test_effective_settings(spec, cluster, expected):
    assert backup_settings(Volume(id="v", spec=spec), cluster) == expected


@pytest.mark.parametrize(
    ("destination", "expected"),
    [
        ("/mnt/b/", "/mnt/b/volumes"),
        ("s3:https://host/bucket", "s3:https://host/bucket/volumes"),
        ("sftp:user@host:", "sftp:user@host:volumes"),
        ("b2:bucket", "b2:bucket:volumes"),
        ("b2:bucket:path", "b2:bucket:path/volumes"),
    ],
)
def test_data_location(destination, expected):
    assert data_location(destination) == expected


def test_the_data_secret_has_the_credentials_and_a_fixed_derivation_of_the_password():
    secret = "# was hunter2\nRESTIC_PASSWORD=hunter2\r\nAWS_ACCESS_KEY_ID=a=b\n"
    assert (
        data_secret(secret)
        == "AWS_ACCESS_KEY_ID=a=b\nRESTIC_PASSWORD=687b4b20fc50112aec528dd970ad81b5c80b27dd5fe4dab95d7e05b979fbe4c4\n"
    )


@pytest.mark.parametrize("secret", ["", "RESTIC_PASSWORD=", "RESTIC_PASSWORD=a\nRESTIC_PASSWORD_FILE=/key"])
def test_the_password_must_be_in_the_secret(secret):
    with pytest.raises(Invalid, match="RESTIC_PASSWORD"):
        data_secret(secret)
