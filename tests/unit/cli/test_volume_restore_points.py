"""`volume backups` lists all of a volume's restore points, and `volume restore` chooses among them."""

from dataclasses import replace

import pytest

from manager.data.replicas.replication import next_backup
from manager.data.restore_points.removal import delete_volume
from pyswarm.api.node_commands import ListBackups
from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Cluster, Node, NodeState, NodeStatus, Volume, VolumeBackups, VolumeCopy
from pyswarm.objects.volume_operations import Copy
from pyswarm.rules.volumes.backup_rules import choose_backup
from pyswarm.rules.volumes.kept_data import kept_labels
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.unit.cli_manager import NODE, CliManager

SPEC = VolumeSpec(
    name="rows", labels=stack_labels("shop"), backup=BackupSpec(to="/b", secret="key", keep={"last": "3"})
)
ROWS = Volume(id="v", node_id=NODE, stored_on=NODE, spec=SPEC, backups=VolumeBackups(series="old"))
SUCCESSOR = replace(ROWS, backups=next_backup(Volume(id="new"), 0.0))


def backup(id, time, series, provisional=False):
    return {"id": id * 64, "time": time, "series": series, "checksum": "", "provisional": provisional}


def kept(id, cause, at, name="rows", title=""):
    spec = VolumeSpec(name=f"{name}.kept-{id}", labels=kept_labels(name, cause, title=title))
    return Volume(id=id * 25, spec=spec, node_id=NODE, kept_at=at, expires_at=4e9)


@pytest.fixture
def swarm(tmp_path):
    nodes = [Node(id=id, status=NodeStatus(state=NodeState.READY)) for id in (NODE, "former")]
    with CliManager(tmp_path, objects=[Cluster(id="c"), *nodes]) as swarm:
        (tmp_path / "key").write_text("RESTIC_PASSWORD=1")
        swarm("secret", "create", "key", str(tmp_path / "key"))
        yield swarm


def stage(swarm, *volumes, backups=()):
    swarm._call(lambda tx: [tx.put(volume) for volume in volumes])
    swarm.played.answers[ListBackups.verb] = list(backups)


def remove(swarm):
    return swarm._call(lambda tx: delete_volume(tx, tx.view.by_name(Volume, "rows")))


def rows(swarm, name="rows"):
    return swarm.objects(lambda view: view.by_name(Volume, name))


def test_one_table_has_backups_and_the_data_on_nodes(swarm):
    left = replace(ROWS, replaced_copies=(VolumeCopy(node_id="former", at=5, was_home=True),))
    stage(swarm, left, kept("k", "replaced", 20), backups=[backup("a", 10, "old")])
    listed = swarm("volume", "backups", "rows", "--format", "{{.Cause}},{{.Expires}},{{.Notes}}").stdout
    assert listed.splitlines() == ["replaced,2096-10-02,", "backup,keep last=3,latest", "left,held,"]
    ids = swarm("volume", "backups", "-q").stdout.split()
    assert len(ids) == 2
    assert "To return to it" in swarm("volume", "restore", "-y", "--snapshot", ids[1], "rows").stderr
    assert rows(swarm).node_id == "former"


@pytest.mark.parametrize("choice", [("--snapshot", "kkkkkkkk"), ("--at", "20")])
def test_replaced_data_returns_by_its_id_or_time(swarm, choice):
    stage(swarm, ROWS, kept("k", "replaced", 20), backups=[backup("a", 10, "old")])
    swarm("volume", "restore", "-d", *choice, "rows")
    assert rows(swarm).operation == Copy("rows.kept-k")


def test_a_removed_volume_is_created_again_as_it_was(swarm):
    stage(swarm, ROWS, backups=[backup("a", 10, "old")])
    point = remove(swarm)
    assert swarm("volume", "backups", "-q", "rows").stdout.split() == [point.id[:8], "a" * 8]
    swarm("volume", "restore", "--snapshot", "typo", "rows", code=6)
    assert rows(swarm) is None
    swarm("volume", "restore", "-d", "rows")
    again = rows(swarm)
    assert (again.spec, again.backups.series, again.operation) == (SPEC, "old", Copy(point.spec.name))


def test_a_discarded_anonymous_volume_goes_into_a_named_one(swarm):
    stage(swarm, ROWS, kept("k", "discarded", 20, "0a1b", "shop_db.1:/db"))
    assert "--from-volume" in swarm("volume", "restore", "shop_db.1:/db", code=1).stderr
    swarm("volume", "restore", "-d", "--from-volume", "shop_db:/db", "rows")
    assert rows(swarm).operation == Copy("0a1b.kept-k")


def test_a_restore_does_not_guess_between_a_lost_volume_and_its_successor(swarm):
    backups = [backup("a", 10, "old"), backup("b", 20, "new", provisional=True)]
    stage(swarm, SUCCESSOR, backups=backups)
    said = swarm("volume", "restore", "-d", "rows", code=1).stderr
    assert "--snapshot aaaaaaaa" in said and "--snapshot bbbbbbbb" in said and not rows(swarm).move
    assert next_backup(SUCCESSOR, 1e11).is_provisional
    with pytest.raises(NotFound, match="several volumes"):
        choose_backup(backups, "latest", "new")
    assert [choose_backup(backups, f"latest@{at}", "new") for at in (15, 25)] == backups


@pytest.mark.parametrize("has_backup", [False, True])
def test_a_removed_volume_is_the_default_only_while_its_successor_has_nothing(swarm, has_backup):
    stage(swarm, ROWS)
    point = remove(swarm)
    stage(swarm, replace(SUCCESSOR, id="new"), backups=[backup("b", 3e9, "new")] * has_backup)
    said = swarm("volume", "restore", "-d", "rows", code=int(has_backup)).stderr
    assert point.id[:8] in said and bool(rows(swarm).move) != has_backup
