"""A consistency group is stored, and its operations start and end for all members."""

from dataclasses import replace

import pytest

from manager.data.requests.changes import move_volume
from manager.data.requests.copy_requests import copy_volume
from manager.data.transfers.work import record_kept
from manager.data.volumes.groups import consistency_group, restore_group
from pyswarm.errors import Conflict
from pyswarm.objects import OtherData, Volume
from pyswarm.rules.tasks.states import running
from pyswarm.specs import BackupSpec
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import home, record
from tests.unit.staged_risks import risks_of

MEMBERS = ["data", "wal"]


def database(*lines: str) -> Stage:
    stage = Stage("node n1", "volume data wal copies=2", "create db image=a:1 volume=data+wal", "node n2 n3")
    for volume in members(stage):
        spec = replace(volume.spec, backup=BackupSpec(to="/backups", secret="key"))
        stage._put(replace(volume, spec=spec, stored_on="n1"))
    stage.do(*lines)
    return stage


def members(stage: Stage) -> list[Volume]:
    return [record(stage, name) for name in MEMBERS]


def group(stage: Stage, name: str, find=consistency_group) -> list[str]:
    return [member.spec.name for member in find(stage.view, record(stage, name))]


def move(stage: Stage, name: str, node: str) -> None:
    stage._change(lambda tx: move_volume(tx, record(stage, name), node))


def copy(stage: Stage, source: str, target: str) -> None:
    stage._change(lambda tx: copy_volume(tx, record(stage, source), target, tx.sees))


def keep_data(stage: Stage, suffix: str, node: str) -> None:
    stage._change(lambda tx: [record_kept(tx, v, f"{v.spec.name}.{suffix}", node) for v in members(stage)])


def finish(stage: Stage) -> None:
    stage.do("thaw")
    stage.do("tick 1m")


def test_a_group_outlasts_its_service() -> None:
    stage = database("remove db", "tick 1m", "new-leader", "create viewer image=a:1 reads=data")
    assert group(stage, "wal") == group(stage, "data", restore_group) == MEMBERS
    move(stage, "data", "n2")
    finish(stage)
    assert home(stage, "wal") == "n2"


@pytest.mark.parametrize(
    "lines", [["update db volume=data"], ["remove db", "tick 1m", "create renamed image=a:1 volume=data"]]
)
def test_a_dropped_volume_leaves_the_group(lines: list[str]) -> None:
    stage = database(*lines)
    assert (group(stage, "data"), group(stage, "wal")) == (["data"], ["wal"])


def test_a_request_finds_a_group_that_is_not_recorded_yet() -> None:
    stage = database("nobody-leads")
    stage._put(*(replace(volume, memberships=()) for volume in members(stage)))
    assert group(stage, "data", restore_group) == MEMBERS
    stage.do("new-leader")
    assert group(stage, "data") == MEMBERS


@pytest.mark.parametrize("command", ["move", "update"])
def test_naming_the_home_node_cancels_the_whole_move(command: str) -> None:
    stage = database("freeze")
    move(stage, "data", "n2")
    if command == "move":
        move(stage, "wal", "n1")
    else:
        stage.do("bind wal n1")
    finish(stage)
    assert [volume.node_id for volume in members(stage)] == ["n1", "n1"]
    assert [task.node_id for task in stage.view.tasks() if running(task)] == ["n1"]


def test_a_restore_is_cancelled_for_all_members_or_none() -> None:
    stage = database("freeze", "restore data", "bind wal n1")
    assert all(volume.move is None and "cancelled" in volume.trouble for volume in members(stage))
    stage.do("scale db 0", "thaw", "tick 5s", "freeze", "restore data")
    stage._put(*(replace(v, move=replace(v.move, is_filled=True)) for v in members(stage)))
    with pytest.raises(Conflict, match="is switching to its new data"):
        stage.do("bind wal n1")


def test_keeping_the_present_data_settles_it_for_all_members() -> None:
    stage = database()
    stage._put(*(replace(volume, other_data=OtherData(node_id="n2")) for volume in members(stage)))
    stage.do("bind data n1")
    assert record(stage, "wal").other_data is None


def test_a_copy_into_one_member_holds_up_other_operations() -> None:
    stage = database("volume old", "bind old n1", "freeze")
    copy(stage, "old", "wal")
    with pytest.raises(Conflict, match="wal is being replaced by a copy"):
        move(stage, "data", "n2")
    with pytest.raises(Conflict, match="wal is being replaced by a copy"):
        stage.do("restore data")


@pytest.mark.parametrize("operation", ["copy", "restore"])
@pytest.mark.parametrize(("mode", "returns"), [("replicated", True), ("job", False)])
def test_a_server_that_is_stopped_for_new_data_starts_again(operation: str, mode: str, returns: bool) -> None:
    stage = database("volume old", "bind old n1", "remove db", "tick 1m")
    stage.do(f"create swarm image=a:1 volume=data restart.condition=none mode={mode}", "tick 1m")
    (before,) = filter(running, stage.view.tasks())
    if operation == "copy":
        copy(stage, "old", "data")
    else:
        stage.do("restore data")
    finish(stage)
    assert [task.id != before.id for task in stage.view.tasks() if running(task)] == [True] * returns


@pytest.mark.parametrize("chosen", ["failover", "first", "second"])
def test_kept_data_returns_with_the_groups_data_of_the_same_moment(chosen: str) -> None:
    stage = database("copied data n2", "copied wal n2", "bind data n2", "tick 1m")
    keep_data(stage, "failover", "n1")
    for restore in ("first", "second"):
        stage.do("freeze")
        stage.do("restore data")
        keep_data(stage, restore, "n2")
        finish(stage)
    move(stage, "wal.second", "n3")
    finish(stage)
    kept = record(stage, f"data.{chosen}")
    assert not risks_of(stage.view.objects(), lambda tx: copy_volume(tx, kept, "data", tx.sees))

    copy(stage, f"data.{chosen}", "data")
    started = members(stage)
    copy(stage, f"wal.{chosen}", "wal")  # as in a script that copies each volume
    assert members(stage) == started
    finish(stage)
    assert [volume.generation.source for volume in members(stage)] == [f"data.{chosen}", f"wal.{chosen}"]
