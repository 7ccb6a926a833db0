"""One volume's `failover` extends to the rest of its consistency group."""

from dataclasses import replace

import pytest

from manager.data.replicas.replication import due
from manager.data.requests.changes import bind_volume, with_new_spec
from manager.data.requests.copy_requests import copy_volume
from manager.services.desired import update_service
from manager.stacks.removal import remove
from node_agent.fence import failover_times
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Volume
from pyswarm.objects.volume_operations import Copy
from pyswarm.rules.volumes.kept_data import select_kept
from pyswarm.specs import VolumeSpec, with_container
from pyswarm.status.risks import RiskCode
from tests.golden.stage import Stage
from tests.unit.manager.tasks.replica_steps import mounted, play, running, write
from tests.unit.staged_risks import risks_of

SOURCE = "volume data copies=2 failover=1m"
DATABASE = ("node n1 n2", SOURCE, "create db image=a:1 volume=data+wal")


def settings(stage, name):
    spec = stage.view.by_name(Volume, name).spec
    return spec.copies, spec.failover


def test_an_anonymous_volume_that_is_written_later_fails_over_too(stage):
    play(stage, SOURCE, "create db image=a:1 volume=data")
    data = stage.view.by_name(Volume, "data")
    stage._put(replace(data, spec=replace(data.spec, labels=stack_labels("shop"))))
    name = write(stage, running(stage)[0], paths=("/db",))
    assert settings(stage, name) == (2, 60)
    play(stage, "copied data n2", f"copied {name} n2", "down n1", "tick 2m")
    (task,) = running(stage)
    assert task.node_id == "n2" and (name, "/db") in mounted(task)


def test_a_service_that_writes_only_to_a_follower_is_fenced():
    view = Stage(*DATABASE, "create shipper image=a:1 volume=wal").view
    assert [time for _, time in failover_times(view.tasks(), view.volumes())] == [60, 60]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (["remove db"], (2, 60)),
        (["update db volume=data"], (0, None)),
        (["volume old copies=3 failover=5m", "create shipper image=a:1 volume=wal+old"], (3, 300)),
    ],
)
def test_a_followers_settings_change_with_its_group(lines, expected):
    assert settings(Stage(*DATABASE, *lines, "tick 1m"), "wal") == expected


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ({"before": ("sync",)}, (2, 60)),
        ({"copies": 1}, (1, None)),
        ({"copies": 3}, (3, None)),
        ({"per_node": True}, (0, None)),
        ({"labels": stack_labels("other")}, (0, None)),
    ],
)
def test_a_volumes_own_setting_wins(own, expected):
    stage = Stage(*DATABASE)
    stage._put(with_new_spec(stage.view.by_name(Volume, "wal"), VolumeSpec(name="wal", **own)))
    stage.do("tick 1s")
    assert settings(stage, "wal") == expected


def risk_codes(stage, change):
    return [risk.code for risk in risks_of(stage.view.objects(), change)]


def test_a_follower_that_loses_its_source_is_announced():
    stage = Stage(*DATABASE)
    db = stage.view.service_named("db")
    only_wal = with_container(db.spec, mounts=db.spec.task.container.mounts[1:])
    assert RiskCode.REPLICAS_END in risk_codes(stage, lambda tx: update_service(tx, db, only_wal))


def test_becoming_a_follower_is_no_risk():
    stage = Stage("volume wal copies=2 failover=1m", *DATABASE)
    plain = with_new_spec(stage.view.by_name(Volume, "wal"), VolumeSpec(name="wal"))
    assert risk_codes(stage, lambda tx: tx.put(plain)) == []


@pytest.mark.parametrize(("copied", "is_split"), [(["data"], True), (["data", "wal"], False)])
def test_a_manual_failover_names_a_member_without_a_replica(copied, is_split):
    stage = Stage(*DATABASE, *(f"copied {name} n2" for name in copied), "down n1")
    codes = risk_codes(stage, lambda tx: bind_volume(tx, tx.view.by_name(Volume, "data"), "n2"))
    assert (RiskCode.GROUP_SPLIT in codes) == is_split


def test_a_global_reader_blocks_no_replica():
    stage = Stage(*DATABASE, "create logs image=a:1 mode=global reads=data")
    assert [copy.node_id for copy in due(stage.view, stage.now).copies] == ["n2"]


def test_volumes_that_one_command_has_removed_return_together():
    stage = Stage("node n1")
    for pause in ("1h", "30s", "1s"):  # as by `compose up` and `compose down -v`
        stage.do("volume data wal", "bind data n1", "bind wal n1")
        for name in ("data", "wal"):
            stage._change(lambda tx, name=name: remove(tx, "volume", name, force=False))
            stage.do("tick 0.1s")
        stage.do(f"tick {pause}")
    stage.do("volume data wal", "bind data n1", "bind wal n1", "create db image=a:1 volume=data+wal")
    data, wal = (select_kept(stage.view.volumes(), name)[1] for name in ("data", "wal"))
    stage._change(lambda tx: copy_volume(tx, data, "data", lambda _: True))
    assert stage.view.by_name(Volume, "wal").operation == Copy(wal.spec.name)
