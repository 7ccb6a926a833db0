"""A backup series has one writer, and a repository is created only for a new destination."""

import re
from dataclasses import replace

import pytest

from manager.cluster.settings import update_cluster
from manager.data.replicas.replication import next_backup
from manager.data.requests.changes import request_backup
from manager.mounts.backup_series import as_copy, expects_repository, request_state_backup
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import Secret, VolumeBackups, VolumeMove
from pyswarm.rules.backups.series import latest_series
from pyswarm.rules.volumes.backup_rules import choose_backup, choose_group
from pyswarm.specs import BackupSpec, SecretSpec
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import record

BACKUP = BackupSpec(to="/backups", secret="key")


def _stage(**backups: VolumeBackups) -> Stage:
    stage = Stage("node n1 n2")
    for name, status in backups.items():
        stage.do(f"volume {name}")
        volume = record(stage, name)
        stage._put(replace(volume, spec=replace(volume.spec, backup=BACKUP), node_id="n1", backups=status))
    return stage


@pytest.mark.parametrize(
    ("times", "own", "expected"),
    [
        ({"A": [1], "A/x": [2], "B": [3]}, "A", ["A"]),
        ({"A": [3], "A/x": [2]}, "A/x", ["A/x"]),
        ({"A": [1], "A/x": [2]}, "A/y", ["A"]),
        ({"A": [1, 3], "A+x": [2]}, "A/y", ["A+x"]),
        ({"A": [1], "A/x": [2]}, "A+x", ["A/x"]),
        ({"A": [1], "A/x": [2], "A/x+y": [3]}, "A/x/z", ["A/x+y"]),
        ({"A": [1], "B": [2]}, "A/x/y", ["A"]),
        ({"A": [1, 3], "A/x": [2, 4]}, "new", ["A"]),
        ({"A": [1], "A/x": [2]}, "new", ["A", "A/x"]),
        ({"A": [1], "B": [2]}, "", ["A", "B"]),
        ({"A": [1, 9], "A/x": [2], "A+x": [3], "A+x+y": [4]}, "", ["A+x+y"]),
        ({"": [1], "A": [2]}, "", ["A"]),
        ({"": [1], "/x": [2]}, "", ["", "/x"]),
        ({}, "A", []),
    ],
)
def test_the_series_of_the_latest_backup(times, own, expected) -> None:
    assert latest_series(times, own) == expected


def test_a_copy_does_not_pass_for_latest() -> None:
    real, test = (
        {"id": id, "time": time, "series": series, "provisional": False}
        for id, time, series in (("real", 1, "A"), ("test", 2, "A/x"))
    )
    assert choose_backup([real, test], "latest", "A") == real
    with pytest.raises(NotFound, match=r"--snapshot: real .*test \(a copy"):
        choose_backup([real, test], "latest", "new")
    with pytest.raises(NotFound, match="wal has no backup from the same moment"):
        choose_group({"data": [real, test], "wal": [test]}, "data", "latest", "A")


@pytest.mark.parametrize(
    ("status", "source", "expected"),
    [
        (VolumeBackups(), "A", r"A/\w+"),
        (VolumeBackups(series="B", provisional_until=1e12), "A", r"A/\w+"),
        (VolumeBackups(series="B", provisional_until=1e12), "B", "B"),
        (VolumeBackups(series="B", provisional_until=1e12), "B/x", "B"),
        (VolumeBackups(series="B"), "A", "B"),
        (VolumeBackups(snapshot="of 0.2.0"), "", "volume-data"),
    ],
)
def test_a_restore_never_adopts_the_series_of_another_volume(status, source, expected) -> None:
    stage = _stage(data=status)
    move = VolumeMove(to="n1", group="volume-data", snapshot="latest", series=source)
    stage._put(replace(record(stage), move=move))
    stage.do("tick 5s")
    assert re.fullmatch(expected, next_backup(record(stage), stage.now).series)


def test_a_restored_cluster_is_a_copy_until_it_takes_over() -> None:
    stage = _stage(data=VolumeBackups(series="A"), unsaved=VolumeBackups())
    stage._put(*(as_copy(obj, "x") for obj in (stage.view.cluster, *stage.view.volumes())))

    def series() -> list[str]:
        return [stage.view.cluster.backup_series, *(v.backups.series for v in stage.view.volumes())]

    def take_over(tx) -> None:
        request_state_backup(tx, tx.view.cluster, take_over=True, new_repository=False)

    assert series() == ["cluster/x", "A/x", "volume-unsaved/x"]
    stage._put(replace(record(stage, "unsaved"), backups=VolumeBackups(series="B/staging")))
    stage._change(take_over)
    assert series() == ["cluster+x", "A+x", "B/staging"]
    assert record(stage).backups.asked
    with pytest.raises(Conflict, match="no backups to take over"):
        stage._change(take_over)
    stage._change(lambda tx: request_backup(tx, record(stage, "unsaved"), take_over=True))
    assert series()[-1] == "B+staging"


def test_a_destination_that_the_cluster_has_used_must_have_a_repository() -> None:
    stage = _stage(data=VolumeBackups(snapshot="abc", destination="/backups"), new=VolumeBackups())
    data, new = record(stage), record(stage, "new")
    assert expects_repository(stage.view, data, "/backups") and expects_repository(
        stage.view, new, "/backups"
    )
    assert not expects_repository(stage.view, data, "/changed")
    assert not expects_repository(stage.view, replace(new, node_id="n2"), "/backups")
    stage._change(lambda tx: request_backup(tx, data, new_repository=True))
    assert not expects_repository(stage.view, record(stage), "/backups")


def test_only_a_changed_destination_lets_the_state_create_its_repository() -> None:
    stage = _stage()
    stage._put(Secret(id="s", spec=SecretSpec(name="key")))
    for to, expected in (("/a", True), ("/a", False), ("/b", True)):
        stage._put(replace(stage.view.cluster, new_backup_repository=False))
        spec = replace(stage.view.cluster.spec, backup=replace(BACKUP, to=to))
        stage._change(lambda tx, spec=spec: update_cluster(tx, tx.view.cluster, spec, lambda c: c))
        assert stage.view.cluster.new_backup_repository == expected
