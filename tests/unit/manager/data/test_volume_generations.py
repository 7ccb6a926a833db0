"""Replicas and backups count only for the data that they were made from, and records follow the disks."""

from dataclasses import replace

import pytest

from manager import query
from manager.data.replicas.replication import backups_due, due, next_backup, replica_shortfall
from manager.data.requests.changes import move_volume, with_new_spec
from manager.data.requests.copy_requests import copy_volume
from manager.data.requests.disk_check import with_disks
from manager.data.risks.notes import notes_on_protection
from manager.data.transfers.stored_data import require_data
from manager.data.transfers.work import record_kept
from manager.data.volumes.rejoin import _renamed
from manager.dispatcher.assignments import _newer
from manager.mounts.volume_generations import from_backup
from manager.stacks.removal import remove
from pyswarm.diagnosis.backup_protection import Status, protection
from pyswarm.errors import InUse, Invalid
from pyswarm.objects import Cluster, Generation, OtherData, TaskState, Volume, VolumeBackups
from pyswarm.rules.backups.series import latest_series, own_ids
from pyswarm.rules.volumes.data_loss import removal_warnings
from pyswarm.rules.volumes.generations import StoredData, from_json, generation_of, has_data, to_json
from pyswarm.rules.volumes.held_volumes import held_volumes
from pyswarm.rules.volumes.left_data import notices
from pyswarm.specs import BackupSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import DATABASE, REPLICATED, home, record


def running_on(stage):
    tasks = (
        task for task in stage.view.tasks() if task.desired_state == task.status.state == TaskState.RUNNING
    )
    return [task.node_id for task in tasks]


def advice(stage, name="data"):
    return " ".join(map(str, notices(record(stage, name), {node.id: node for node in stage.view.nodes()})))


def start_copy(stage):
    stage.do("volume old", "bind old n1", "freeze")
    stage._change(lambda tx: copy_volume(tx, record(stage, "old"), "data", lambda obj: True))


REPLACEMENTS = {
    "restore": lambda stage: stage.do("restore data"),
    "copy": lambda stage: (start_copy(stage), stage.do("thaw")),
    "empty": lambda stage: stage.do("bind data n3"),
}


@pytest.mark.parametrize("origin", REPLACEMENTS)
def test_replaced_data_gets_a_replica_at_once_and_does_not_fail_over_to_the_old_one(origin):
    stage = Stage(*REPLICATED)
    assert not due(stage.view, stage.now).copies
    REPLACEMENTS[origin](stage)
    stage.do("tick 10s")
    volume = record(stage)
    assert (volume.generation.origin, volume.generation.parent, volume.copies) == (origin, volume.id, ())
    assert [replication.node_id for replication in due(stage.view, stage.now).copies] == ["n2"]

    stage.do(f"down {volume.node_id}", "tick 20m")
    assert home(stage) == volume.node_id
    stage.do("bind data n2", "tick 10s")
    assert (running_on(stage), record(stage).generation.parent) == (["n2"], volume.id)


@pytest.mark.parametrize("origin", REPLACEMENTS)
def test_replaced_data_is_not_protected_until_its_own_backup(origin):
    def with_schedule(volume):
        return replace(
            volume, spec=replace(volume.spec, backup=BackupSpec(to="/backups", secret="k", every=86400))
        )

    def status():
        return protection(Cluster(id="c"), None, [record(stage)], (), stage.now)[1].status

    stage = Stage(*DATABASE)
    volume = with_schedule(record(stage))
    stage._put(replace(volume, backups=replace(next_backup(volume, stage.now), at=stage.now, snapshot="1")))
    assert (status(), backups_due(stage.view, stage.now)[0]) == (Status.PROTECTED, [])
    REPLACEMENTS[origin](stage)
    stage.do("tick 10s")
    stage._put(replace(with_schedule(record(stage)), stored_on=home(stage)))
    assert (status(), backups_due(stage.view, stage.now)[0]) == (Status.PENDING, [[record(stage)]])


@pytest.mark.parametrize(("chosen", "still_counting"), [("n3", ["n2"]), ("n2", [])])
def test_after_a_failover_only_the_state_that_it_continued_counts(chosen, still_counting):
    stage = Stage("volume data copies=3", *DATABASE, "copied data n2", "tick 5s", "copied data n3", "down n1")
    stage.do(f"bind data {chosen}", "tick 10s")
    assert [copy.node_id for copy in record(stage).copies] == still_counting
    assert due(stage.view, stage.now).copies


def test_a_move_keeps_the_generation_and_its_replicas():
    stage = Stage(*REPLICATED)
    stage._change(lambda tx: move_volume(tx, record(stage), "n3"))
    stage.do("tick 10s")
    assert record(stage).generation == replace(FIRST, epoch=1)
    assert [copy.node_id for copy in record(stage).copies] == ["n1"]


def test_an_empty_start_says_where_the_replica_is_until_the_user_chooses():
    stage = Stage(*REPLICATED, "down n1", "bind data n3")
    assert "`pyswarm volume update --node n2 data`" in advice(stage)
    stage._change(lambda tx: record_kept(tx, record(stage), "data.kept-1", "n2"))
    assert f"`pyswarm volume restore --snapshot {record(stage, 'data.kept-1').id[:8]} data`" in advice(stage)
    assert query.in_use(record(stage, "data.kept-1"), stage.view)
    stage.do("bind data n3")
    assert not advice(stage)


@pytest.mark.parametrize("wrong_node", ["n3", "''"])
def test_a_volume_returns_to_its_former_home_with_its_replicas_and_backups(wrong_node):
    stage = Stage(*REPLICATED, "tick 5s", "new-leader", "freeze")
    stage._put(replace(record(stage), backups=replace(record(stage).backups, series="own")))
    stage.do(f"bind data {wrong_node}")
    assert record(stage).other_data == OtherData(node_id="n1")
    assert record(stage).backups.series != "own"
    stage.do("bind data n1")
    volume = record(stage)
    assert (volume.other_data, volume.started_from, [copy.node_id for copy in volume.copies]) == (
        None,
        0,
        ["n2"],
    )
    assert (volume.backups.series, volume.backups.provisional_until) == ("own", 0)


def test_a_backup_that_is_newer_than_the_failovers_replica_is_named_and_never_pruned():
    stage = Stage(*REPLICATED, "tick 1m")
    stage._put(replace(record(stage), backups=VolumeBackups(at=stage.now, snapshot="1a", series="own")))
    stage.do("down n1", "tick 20m")
    backups = record(stage).backups
    assert (backups.ahead_of_failover, "own" in own_ids(backups.series)) == ("1a", False)
    assert latest_series({"own": [1], backups.series: [2]}) == [backups.series]


def test_an_agent_learns_that_its_volume_has_data():
    volume = Volume(id="v", node_id="n1")
    stored = replace(volume, stored_on="n1")
    assert _newer({"v": volume}, {"v": stored}) == (stored,)


async def test_a_disk_that_went_back_to_replaced_data_is_no_source(monkeypatch):
    async def ask_node(broker, node_id, request):
        return [{"Name": "data", "Generation": to_json(FIRST)}]

    monkeypatch.setattr("manager.data.transfers.stored_data.ask_node", ask_node)
    stage = Stage(*REPLICATED, "new-leader")
    await require_data(None, stage.view.node("n1"), [record(stage)])
    stage.do("restore data", "tick 10s")
    with pytest.raises(Invalid, match="no longer on its home node"):
        await require_data(None, stage.view.node("n1"), [record(stage)])


@pytest.mark.parametrize("replica", ["n2", "n3", None])
def test_a_slot_that_leaves_its_node_starts_from_its_replica_or_says_so(replica):
    stage = Stage(
        "volume data copies=2",
        "node n1",
        "create db image=a:1 volume=data volumes_per_slot=true volumes_move_after=1m",
        "node n2 n3",
    )
    stage.do(*([f"copied data.1 {replica}"] if replica else ()), "down n1", "tick 5m")
    if replica:
        assert (running_on(stage), record(stage, "data.1").generation.origin) == ([replica], "failover")
    else:
        assert "stays on n1" in advice(stage, "data.1")


def test_no_failover_to_a_node_that_may_not_run_the_service():
    stage = Stage(*REPLICATED, "freeze", "update db constraint=node.id==n1")
    assert replica_shortfall(stage.view, record(stage)).code == Code.COPIES_MISSING
    stage.do("thaw", "tick 1m", "down n1", "tick 20m")
    assert home(stage) == "n1"
    stage.do("update db constraint=node.id!=n3", "tick 1m")
    assert running_on(stage) == ["n2"]


def test_the_first_deploy_of_a_pinned_service_warns_that_it_gets_no_replica():
    stage = Stage(
        "volume data copies=2",
        "node n1 n2",
        "nobody-leads",
        "create db image=a:1 volume=data constraint=node.id==n1",
    )
    assert "no other node can take" in notes_on_protection(stage.view, [record(stage).spec])[0].text


def test_a_restore_takes_over_from_a_move_whose_source_has_died():
    stage = Stage(*DATABASE, "freeze")
    stage._change(lambda tx: move_volume(tx, record(stage), "n2"))
    stage.do("down n1", "restore data n3", "thaw", "tick 10s")
    assert running_on(stage) == ["n3"]


def test_a_node_with_data_that_a_notice_offers_does_not_leave_in_silence():
    view = Stage(*REPLICATED, "down n1", "bind data n3").view
    held = held_volumes(
        view.node("n2"), nodes=view.nodes(), volumes=view.volumes(), services=view.services(), tasks=()
    )
    assert held.left_data == ("volume data",)
    assert "started without" in removal_warnings(view.node("n2"), list(view.nodes()), view.volumes(), ())[0]
    assert _renamed(view.by_name(Volume, "data"), "n2", "rejoined").other_data.node_id == "rejoined"


def test_a_failover_passes_on_from_a_replica_that_is_gone():
    stage = Stage(
        "volume data copies=3 failover=1m", *DATABASE, "copied data n2 n3", "down n1", "freeze", "tick 2m"
    )
    (task,) = stage.view.tasks_of_node("n3")
    missing = reason(Code.VOLUME_DATA_MISSING, volume="data")
    stage._put(replace(task, status=replace(task.status, state=TaskState.REJECTED, reason=missing)))
    stage.do("thaw", "tick 1m")
    assert running_on(stage) == ["n2"]


def test_data_that_per_node_has_left_is_offered_once_the_volume_has_a_home_again():
    stage = Stage(*DATABASE, "new-leader")
    spec = record(stage).spec
    stage._put(with_new_spec(record(stage), replace(spec, per_node=True)))
    stage.do("update db constraint=node.id==n2", "tick 1m")
    stage._put(with_new_spec(record(stage), spec))
    assert "stays on n1" in advice(stage)


def test_a_slot_does_not_take_its_replica_before_the_old_node_is_fenced():
    create = "create db image=a:1 volume=data volumes_per_slot=true volumes_move_after=1m"
    stage = Stage("volume data copies=2 failover=10m", "node n1", create, "node n2", "copied data.1 n2")
    stage.do("down n1", "tick 9m")
    assert home(stage, "data.1") == "n1"


def test_the_source_of_a_copy_is_in_use():
    stage = Stage(*DATABASE)
    start_copy(stage)
    assert query.in_use(record(stage, "old"), stage.view)
    with pytest.raises(InUse, match="being copied"):
        stage._change(lambda tx: remove(tx, "volume", "old", force=True))
    stage.do("thaw", "tick 10s")
    assert not query.in_use(record(stage, "old"), stage.view)


def test_missing_data_is_given_up_only_after_the_node_has_refused_a_task():
    stage = Stage(*REPLICATED, "new-leader", "bind data n1", "freeze")
    assert has_data(record(stage))
    (task,) = stage.view.tasks()
    missing = reason(Code.VOLUME_DATA_MISSING, volume="data")
    stage._put(replace(task, status=replace(task.status, state=TaskState.REJECTED, reason=missing)))
    stage.do("bind data n1")
    assert (has_data(record(stage)), record(stage).copies) == (False, ())


FIRST = Generation(id="volume-data", volume_id="volume-data")
LIVE, REPLICA = StoredData(generation=FIRST), StoredData(generation=FIRST, replica_time=1.0)
MOVED = StoredData(generation=replace(FIRST, epoch=1))
RESTORED = StoredData(generation=replace(FIRST, id="new", epoch=1, origin="restore", parent=FIRST.id))


@pytest.mark.parametrize(
    ("disks", "expected_home", "replicas"),
    [
        pytest.param((LIVE, REPLICA, None), "n1", ["n2"], id="unchanged"),
        pytest.param((LIVE, REPLICA, LIVE), "n1", ["n2"], id="leftover of an aborted move"),
        pytest.param((None, REPLICA, LIVE), "n3", ["n2"], id="moved and not mounted since"),
        pytest.param((REPLICA, MOVED, None), "n2", [], id="moved to its replica's node"),
        pytest.param((LIVE, REPLICA, RESTORED), "n3", [], id="restored elsewhere"),
        pytest.param((RESTORED, REPLICA, None), "n1", [], id="restored in place"),
        pytest.param(
            (LIVE, REPLICA, StoredData(generation=Generation(id="x", epoch=9))),
            "n1",
            ["n2"],
            id="a removed volume",
        ),
        pytest.param((None, None, StoredData()), "n1", [], id="only a global service's volume"),
    ],
)
def test_restored_state_waits_for_the_disks_and_follows_the_data(disks, expected_home, replicas):
    stage, nodes = Stage(*REPLICATED, "scale db 0", "tick 6m"), ("n1", "n2", "n3")
    stage._put(from_backup(record(stage), nodes))
    stage.do("scale db 1", "tick 10s")
    assert (running_on(stage), due(stage.view, stage.now).copies) == ([], [])
    stage._put(with_disks(stage.view, record(stage), dict(zip(nodes, disks, strict=True)), stage.now))
    stage.do("tick 10s")
    assert (running_on(stage), [copy.node_id for copy in record(stage).copies]) == ([expected_home], replicas)


def test_newer_data_on_a_node_that_returns_late_is_the_users_choice():
    stage = Stage(*REPLICATED, "down n3")
    volume = with_disks(stage.view, from_backup(record(stage), ("n1", "n3")), {"n1": LIVE}, stage.now)
    assert volume.unchecked_nodes == ("n3",)
    stage.do("up n3")
    volume = with_disks(stage.view, volume, {"n1": LIVE, "n3": RESTORED}, stage.now)
    assert (volume.node_id, volume.other_data) == ("n1", OtherData(node_id="n3", is_newer=True))


@pytest.mark.parametrize("choice", ["restore data", "bind data n2"])
@pytest.mark.parametrize("late_data", [LIVE, MOVED])
def test_a_late_nodes_data_is_offered_even_if_the_volume_was_recovered_without_it(choice, late_data):
    stage = Stage(*REPLICATED, "down n3")
    stage._put(from_backup(record(stage), ["n3"]))
    stage.do(choice, "tick 10s", "up n3")
    volume = record(stage)
    assert volume.unchecked_nodes == ("n3",)
    disks = {volume.node_id: StoredData(generation=volume.generation), "n3": late_data}
    assert with_disks(stage.view, volume, disks, stage.now).other_data.node_id == "n3"


def test_a_restore_that_is_aborted_at_its_end_has_the_disk_checked():
    stage = Stage(*REPLICATED, "scale db 0", "tick 5s", "freeze", "restore data")
    stage._put(replace(record(stage), move=replace(record(stage).move, is_filled=True)))
    stage.do("down n1")
    assert record(stage).unchecked_nodes == ("n1",) and record(stage).trouble
    volume = with_disks(stage.view, record(stage), {"n1": RESTORED}, stage.now)
    assert (generation_of(volume).id, volume.copies) == ("new", ())


@pytest.mark.parametrize("fields", [None, [], {}, {"id": 1}, {"id": "a", "epoch": 2**70}, {"id": "a" * 5000}])
def test_a_damaged_generation_is_not_believed(fields):
    assert from_json(fields) is None
    assert from_json({**to_json(RESTORED.generation), "of_a_newer_release": 1}) == RESTORED.generation
