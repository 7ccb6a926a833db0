"""A restore follows the group that its backup has recorded, and names the volumes that stay as they are."""

from dataclasses import replace

import pytest

from manager.data.requests.changes import restore_volume
from manager.data.requests.copy_requests import copy_volume
from manager.data.requests.restore_members import group_to_record
from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import Volume
from pyswarm.specs import STACK_LABEL, BackupSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.unit.staged_risks import risks_of

BACKUP = BackupSpec(to="/backups", secret="key")
BOTH = ("data", "wal")
DATABASE = "create db image=a:1 volume=data+wal"


def unused(name, home="n1", backup=BACKUP, stack=None):
    labels = {STACK_LABEL: stack} if stack else {}
    return Volume(id=name, node_id=home, spec=VolumeSpec(name=name, backup=backup, labels=labels))


def staged(*lines, volumes=()):
    stage = Stage("node n1", *lines, "node n2")
    for volume in list(stage.view.volumes()):
        stage._put(replace(volume, spec=replace(volume.spec, backup=BACKUP)))
    for volume in volumes:
        stage._put(volume)
    return stage


def restore(stage, recorded, node="", only=False):
    """Restore `data`. Returns the target node of each restored volume, and the risks' texts."""
    targets = {}

    def change(tx):
        restore_volume(tx, tx.view.by_name(Volume, "data"), "latest", node, only=only, backup_group=recorded)
        targets.update({volume.spec.name: volume.move.to for volume in tx.view.volumes() if volume.move})

    risks = risks_of(stage.view.objects(), change)
    return targets, [risk.text for risk in risks]


def test_a_backup_records_the_volumes_that_are_written_and_saved_together():
    view = staged(DATABASE, "create web image=a:1 volume=files reads=data", volumes=[unused("idle")]).view
    data, idle = view.by_name(Volume, "data"), view.by_name(Volume, "idle")
    assert group_to_record(view, data, list(view.volumes())) == BOTH
    assert group_to_record(view, data, [data]) == ("data",)
    assert group_to_record(view, idle, [idle]) == ()


@pytest.mark.parametrize(("homes", "node"), [(("n2", "n2"), "n2"), (("", ""), "n1"), (("", "n2"), "n2")])
def test_volumes_without_a_service_go_back_together_even_if_recreated(homes, node):
    stage = staged(volumes=map(unused, BOTH, homes, strict=True))
    assert restore(stage, BOTH) == (dict.fromkeys(BOTH, node), [])


def test_a_dropped_member_goes_back_unless_only_one_volume_is_wanted():
    stage = staged("create db image=a:1 volume=data", volumes=[unused("wal")])
    assert restore(stage, BOTH) == (dict.fromkeys(BOTH, "n1"), [])
    assert restore(stage, BOTH, only=True) == ({"data": "n1"}, [])


def test_an_added_member_stays_and_is_named():
    targets, (risk,) = restore(staged(DATABASE), ("data",))
    assert list(targets) == ["data"]
    assert risk.startswith("wal stays as it is")


def test_a_member_without_backups_is_named():
    stage = staged(DATABASE)
    wal = stage.view.by_name(Volume, "wal")
    stage._put(replace(wal, spec=replace(wal.spec, backup=None)))
    _, (risk,) = restore(stage, ("data",))
    assert risk.startswith("wal stays as it is")


def test_kept_data_that_returns_without_its_partners_names_the_partner():
    kept = Volume(id="kept", node_id="n1", spec=VolumeSpec(name="data.kept", labels={KEPT_OF: "data"}))
    stage = staged(DATABASE, volumes=[kept])
    (risk,) = risks_of(stage.view.objects(), lambda tx: copy_volume(tx, kept, "data", tx.sees))
    assert "wal, which this copy does not change" in risk.text


def test_no_member_stays_behind_on_a_lost_node():
    targets, _ = restore(staged(DATABASE, "down n1"), ("data",), "n2")
    assert targets == dict.fromkeys(BOTH, "n2")


@pytest.mark.parametrize(
    ("other", "cause"),
    [
        (unused("unrelated"), "it was removed"),
        (unused("wal", stack="other"), "it was removed"),
        (unused("wal", backup=None), "its backups have been turned off"),
        (unused("wal", "n2"), "it is now on another node, n2"),
    ],
)
def test_a_member_that_is_out_of_reach_is_named(other, cause):
    targets, (risk,) = restore(staged(volumes=[unused("data"), other]), BOTH)
    assert list(targets) == ["data"]
    assert risk.startswith(f"wal is part of this backup, but is not restored: {cause}")
