"""A volume overrides the cluster's backup settings key by key."""

from dataclasses import replace

import pytest

from manager.auth import privileges
from manager.core.state import State
from manager.data.transfers.transfer import backup_of
from pyswarm.objects import Cluster, Secret, Volume, VolumeBackups
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.volumes.backup_rules import NO_OVERRIDES, backup_settings, data_secret
from pyswarm.specs import BackupSpec, ClusterSpec, DataBackupSpec, SecretSpec, VolumeSpec
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, write

SCHEDULE = DataBackupSpec(every=3600, keep={"daily": "7"}, point_in_time=86_400)
CLUSTER = ClusterSpec(backup=BackupSpec(to="/b", secret="main"), data_backup=SCHEDULE)
SHARED = BackupSpec(to="/b/volumes", secret="main", every=3600, keep={"daily": "7"}, point_in_time=86_400)
OWN = {"to": "/own", "secret": "own"}
OF_0_10_0 = BackupSpec(**OWN, every=60)


def change(swarm, kind, function):
    def put(tx):
        for record in list(tx.view.all(kind)):
            tx.put(function(record))

    swarm._call(put)


@pytest.fixture
def swarm(tmp_path):
    with running_with_domains(tmp_path / "run") as swarm:
        swarm.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}, "Os": "linux"}
        for name in ("main", "own"):
            (tmp_path / name).write_text(f"RESTIC_PASSWORD={name}\n")
            swarm("secret", "create", name, str(tmp_path / name))
        change(
            swarm,
            Cluster,
            lambda c: replace(c, spec=replace(c.spec, backup=CLUSTER.backup, data_backup=SCHEDULE)),
        )
        yield swarm


def read_settings(swarm):
    return swarm.objects(lambda view: backup_settings(view.by_name(Volume, "shop_data"), view.settings))


def deploy(swarm, project, backup):
    volumes = {"data": {"x-pyswarm": {"backup": backup}}}
    write(project, {"web": service(volumes=["data:/data"])}, name="shop", volumes=volumes)
    swarm("stack", "deploy", "-d")
    assert "nothing to do" in swarm("stack", "plan").stdout
    return read_settings(swarm)


@pytest.mark.parametrize(
    ("backup", "changes"),
    [
        (OWN, OWN),
        ({"every": "5m"}, {"every": 300}),
        ({"every": "0s"}, {"every": 0}),
        ({"keep": {"last": 3}}, {"keep": {"last": "3"}}),
        ({"keep": "all"}, {"keep": {}}),
        ({"point_in_time": False}, {"point_in_time": 0}),
    ],
)
def test_only_the_given_keys_differ_from_the_clusters(swarm, project, backup, changes):
    assert deploy(swarm, project, backup) == replace(SHARED, **changes)


def test_a_destination_that_kept_everything_is_not_pruned_after_a_deploy(swarm, project):
    deploy(swarm, project, OWN)
    change(swarm, Volume, lambda volume: replace(volume, spec=replace(volume.spec, backup=OF_0_10_0)))
    assert deploy(swarm, project, OWN | {"every": "1m"}) == replace(OF_0_10_0, point_in_time=86_400)


def test_leaving_out_the_destination_does_not_send_the_data_to_the_clusters(swarm, project):
    deploy(swarm, project, OWN)
    assert deploy(swarm, project, {"every": "5m"}) == replace(SHARED, **OWN, every=300)
    assert deploy(swarm, project, True) == SHARED


def test_a_change_of_the_cluster_does_not_shorten_a_volumes_retention_unasked(swarm, project):
    deploy(swarm, project, OWN)
    change(swarm, Volume, lambda volume: replace(volume, backups=VolumeBackups(snapshot="1")))
    keep_all = replace(SCHEDULE, keep={})
    change(swarm, Cluster, lambda cluster: replace(cluster, spec=replace(cluster.spec, data_backup=keep_all)))
    assert "the retention of volume shop_data goes from all" in swarm("backup", "--off", code=4).stderr


@pytest.mark.parametrize(
    ("backup", "secret"),
    [
        (replace(NO_OVERRIDES, inherited=()), data_secret("RESTIC_PASSWORD=main")),
        (replace(NO_OVERRIDES, **OWN), "RESTIC_PASSWORD=own"),
    ],
)
def test_the_node_gets_only_the_password_of_the_volumes_destination(backup, secret):
    state = State(RandomIds())
    secrets = [
        Secret(id=n, spec=SecretSpec(name=n, data=f"RESTIC_PASSWORD={n}".encode())) for n in ("main", "own")
    ]
    state.load([Cluster(id="c", spec=CLUSTER), *secrets], 0)
    volume = Volume(id="v", spec=VolumeSpec(name="data", backup=backup))
    assert backup_of(state.view, volume, bytes).secret.strip() == secret.strip()


@pytest.mark.parametrize(
    ("old", "new", "is_restricted"),
    [
        (None, replace(NO_OVERRIDES, every=60, inherited=("keep", "point_in_time")), False),
        (OF_0_10_0, replace(OF_0_10_0, inherited=("point_in_time",)), False),
        (OF_0_10_0, replace(OF_0_10_0, inherited=("keep",)), True),
        (None, replace(NO_OVERRIDES, keep={"last": "1"}, inherited=("every", "point_in_time")), True),
        (None, replace(NO_OVERRIDES, inherited=("every", "keep")), True),
        (None, replace(NO_OVERRIDES, **OWN), True),
    ],
)
def test_an_operator_may_set_only_the_interval(old, new, is_restricted):
    assert bool(privileges.of_volume(VolumeSpec(backup=new), VolumeSpec(backup=old))) == is_restricted
