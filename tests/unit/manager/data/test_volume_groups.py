"""Consistency groups: where their replicas go, how they fail over and are restored, and what is refused."""

from dataclasses import replace

import pytest

from manager.core.planner import Transaction
from manager.data.replicas.replication import backups_due, due, replica_shortfall
from manager.data.requests.changes import bind_volume, restore_volume
from manager.data.requests.copy_requests import copy_volume
from manager.data.risks.notes import notes_on_protection
from manager.data.volumes.discovery import HomeFinder
from manager.data.volumes.groups import consistency_group
from manager.mounts.volume_generations import kept_volume
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import Node, Volume, VolumeBackups, VolumeCopy
from pyswarm.rules.volumes.backup_rules import choose_group
from pyswarm.rules.volumes.volume_state import failures, late
from pyswarm.specs import BackupSpec, VolumeSpec
from pyswarm.status.codes import Code
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import on_three_nodes, record
from tests.unit.staged_risks import risks_of

BACKUP = BackupSpec(to="/backups", secret="key")


def _due(stage: Stage) -> list[tuple[str, list[str]]]:
    return [(each.node_id, [v.spec.name for v in each.volumes]) for each in due(stage.view, stage.now).copies]


def _homes(stage: Stage) -> list[str]:
    return [record(stage, name).node_id for name in ("data", "wal")]


def test_groups_follow_shared_volumes_and_slots() -> None:
    stage = on_three_nodes(
        "volume cache per_node=true",
        "create db image=a:1 volume=data+wal",
        "create shipper image=a:1 volume=wal+archive",
        "create web image=a:1 volume=data+cache",
        "create shard image=a:1 volume=x+y replicas=2 volumes_per_slot=true",
    )
    for name, members in (("data", ["archive", "data", "wal"]), ("x.2", ["x.2", "y.2"])):
        assert [v.spec.name for v in consistency_group(stage.view, record(stage, name))] == members


def test_replicas_on_different_nodes_or_of_different_moments_are_brought_together() -> None:
    stage = on_three_nodes(
        "volume data wal copies=2", "create db image=a:1 volume=data+wal", "copied data n2", "copied wal n3"
    )
    ((node, names),) = _due(stage)
    assert names == ["data", "wal"]
    stage.do(f"copied data {node}")
    stage.do("tick 1s")
    stage.do(f"copied wal {node}")
    assert _due(stage) == [(node, names)]
    stage.do(f"copied data {node}")
    assert _due(stage) == []


def test_a_volume_with_more_copies_keeps_its_first_replica_with_the_group() -> None:
    stage = on_three_nodes(
        "volume data copies=3", "volume wal copies=2", "create db image=a:1 volume=data+wal"
    )
    assert _due(stage) == [("n2", ["data", "wal"]), ("n3", ["data"])]


@pytest.mark.parametrize("failover", ["failover=1m", ""])
def test_a_group_fails_over_as_one_even_while_its_service_is_stopped(failover: str) -> None:
    stage = on_three_nodes(f"volume data wal copies=2 {failover}", "create db image=a:1 volume=data+wal")
    stage.do("copied data n2", "copied wal n2", "update db replicas=0", "down n1", "tick 2m")
    if not failover:
        assert _homes(stage) == ["n1", "n1"]
        stage._change(lambda tx: bind_volume(tx, record(stage, "data"), "n2"))
    assert _homes(stage) == ["n2", "n2"]


def test_failover_waits_for_the_writer_that_is_fenced_last() -> None:
    stage = on_three_nodes(
        "volume data copies=2 failover=1m",
        "volume wal copies=2 failover=10m",
        "create db image=a:1 volume=data+wal",
        "create shipper image=a:1 volume=wal",
    )
    stage.do("copied data n2", "copied wal n2", "down n1", "tick 2m")
    assert _homes(stage) == ["n1", "n1"]
    stage.do("tick 9m")
    assert _homes(stage) == ["n2", "n2"]


def test_a_failover_that_cannot_happen_is_reported() -> None:
    stage = on_three_nodes(
        "volume data copies=2 failover=1m", "volume logs copies=1", "create db image=a:1 volume=data+logs"
    )
    why = replica_shortfall(stage.view, record(stage, "data"))
    assert why.code == Code.FAILOVER_BLOCKED and "volume logs" in why.text


@pytest.mark.parametrize(("only", "restored"), [(False, ["data", "wal"]), (True, ["wal"])])
def test_a_group_is_backed_up_and_restored_together(only: bool, restored: list[str]) -> None:
    stage = on_three_nodes("create db image=a:1 volume=data+wal")
    for name, asked in (("data", stage.now), ("wal", 0.0)):
        volume = record(stage, name)
        stage._put(
            replace(volume, spec=replace(volume.spec, backup=BACKUP), backups=VolumeBackups(asked=asked))
        )
    (group,), _ = backups_due(stage.view, stage.now)
    assert [volume.spec.name for volume in group] == ["data", "wal"]
    stage.do("nobody-leads")
    stage._change(lambda tx: restore_volume(tx, record(stage, "wal"), "latest", "", only=only))
    assert sorted(v.spec.name for v in stage.view.volumes() if v.move is not None) == restored


def _backups(name: str, *times: int, series: str = "s"):
    return [{"id": f"{name}{time}", "time": time, "series": series, "provisional": False} for time in times]


def test_a_group_is_restored_to_a_moment_that_all_volumes_have() -> None:
    def chosen(backups, wanted):
        return [each["id"] for each in choose_group(backups, "data", wanted).values()]

    partly_failed = {"data": _backups("d", 1, 2, 3), "wal": _backups("w", 1, 2)}
    assert chosen(partly_failed, "latest") == ["d2", "w2"]
    assert chosen(partly_failed, "d1") == ["d1", "w1"]
    with pytest.raises(NotFound, match=r"wal has no backup from the same moment.*--only data"):
        chosen(partly_failed, "d3")
    released = {"data": _backups("d", 1, 3, series=""), "wal": _backups("w", 2, 4, series="")}
    assert chosen(released, "latest") == ["d3", "w4"]


def test_overdue_and_missing_replicas_and_backups_are_reported() -> None:
    spec = VolumeSpec(name="data", copies=2, every=10.0, backup=replace(BACKUP, every=3600.0))
    copies = (VolumeCopy(node_id="n2", at=1000.0),)
    volume = Volume(id="v", spec=spec, node_id="n1", copies=copies, backups=VolumeBackups(at=1000.0))
    assert [set(late(volume, 1000.0 + age)) for age in (60, 120, 7200)] == [
        set(),
        {"copy"},
        {"copy", "backup"},
    ]
    assert set(failures(Volume(id="v", spec=spec, scattered=True))) == {"copy", "backup"}


@pytest.mark.parametrize("reflinks", [True, False])
def test_a_deploy_names_partial_protection_and_the_cost_of_a_freeze(reflinks: bool) -> None:
    stage = on_three_nodes("volume data copies=2", "create db image=a:1 volume=data+wal")
    node = stage.view.get(Node, "n1")
    described = replace(node.description, volume_filesystem="ext4", volume_reflinks=reflinks)
    stage._put(replace(node, description=described))
    partial, *freeze = map(str, notes_on_protection(stage.view, [record(stage, "data").spec]))
    assert partial.startswith("volume wal has no copies")
    assert ["ext4 cannot clone files" in note for note in freeze] == ([] if reflinks else [True])


@pytest.mark.parametrize("name", ["data", "shard.2"])
def test_a_lost_volume_record_is_rebuilt_on_the_node_with_the_data(name: str) -> None:
    stage = on_three_nodes(
        "create db image=a:1 volume=data", "create kv image=a:1 volume=shard replicas=2 volumes_per_slot=true"
    )
    lost, finder = record(stage, name), HomeFinder()
    stage._change(lambda tx: tx.delete(lost))
    (rebuilt,) = finder.plan(stage.view, list(finder.everything(stage.view)), stage.now).puts
    assert (rebuilt.spec, rebuilt.node_id) == (lost.spec, lost.node_id)


def test_a_reader_ties_restores_together_only_when_the_node_is_lost() -> None:
    stage = on_three_nodes(
        "create dumps image=a:1 reads=data+wal",
        "create db image=a:1 volume=data",
        "create web image=a:1 volume=wal",
    )
    for volume in list(stage.view.volumes()):
        stage._put(replace(volume, node_id="n1", spec=replace(volume.spec, backup=BACKUP)))

    def restored(node: str) -> list[str]:
        tx = Transaction(stage._state, stage.now)
        restore_volume(tx, record(stage, "wal"), "latest", node)
        names = [change.obj.spec.name for change in tx.changes]
        tx.undo()
        return names

    assert restored("") == ["wal"]
    with pytest.raises(Conflict, match="must share a node with data"):
        restored("n2")
    stage.do("down n1")
    assert restored("n2") == ["data", "wal"]


def test_a_restore_names_the_other_services_whose_data_goes_back() -> None:
    stage = on_three_nodes("create db image=a:1 volume=data+wal", "create shipper image=a:1 volume=wal")
    for volume in list(stage.view.volumes()):
        stage._put(replace(volume, spec=replace(volume.spec, backup=BACKUP)))

    def restore(name):
        return risks_of(
            stage.view.objects(), lambda tx: restore_volume(tx, record(stage, name), "latest", "")
        )

    assert not restore("wal")
    (risk,) = restore("data")
    assert "the data of shipper in wal" in risk.text


def test_bringing_back_one_kept_volume_names_the_rest_of_its_group() -> None:
    stage = on_three_nodes("create db image=a:1 volume=data+wal", "create web image=a:1 volume=files")
    for name in ("data", "wal", "files"):
        stage._put(kept_volume(f"kept-{name}", record(stage, name), f"{name}.kept", "n1", "replaced"))

    def bring_back(name):
        kept = record(stage, f"{name}.kept")
        return risks_of(stage.view.objects(), lambda tx: copy_volume(tx, kept, name, tx.sees))

    assert not bring_back("files")
    (risk,) = bring_back("data")
    assert "`pyswarm volume backups wal`" in risk.text
