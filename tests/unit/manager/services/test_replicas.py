"""A replica of a Compose-style stack keeps its host name and its anonymous volumes from one task to the next."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from compose.convert import StackSpecs
from deployer.anonymous_volumes import with_renewal
from manager import query
from manager.data.replicas.replication import replica_shortfall
from manager.data.requests.changes import request_backup, with_new_spec
from manager.data.risks.data_warnings import data_warnings
from manager.data.risks.notes import notes_on_protection
from manager.data.volumes.groups import consistency_group
from manager.dispatcher.records import merged, report
from manager.mounts.replica_volumes import new_records, of_replica
from manager.nodes.changes import volumes_held_by
from node_admin.backups.volumes import groups
from pyswarm.diagnosis import explanations
from pyswarm.errors import Conflict
from pyswarm.identity.container_ids import hexadecimal
from pyswarm.objects import Node, NodeState, Service, Task, TaskState, TaskStatus, TaskStatusUpdate, Volume
from pyswarm.objects.anonymous_volumes import (
    DISCARD_LABEL,
    OWNER_REPLICA_LABEL,
    OWNER_SERVICE_LABEL,
    PATH_LABEL,
)
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.rules.volumes.data_loss import drain_notices
from pyswarm.specs import STACK_LABEL, VolumeSpec, with_container
from tests.golden import stage as stages
from tests.unit.manager.migrations.stores import upgrade
from tests.unit.manager.tasks.replica_steps import mounted, play, running, write
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot

CHANGES = [
    ["fail db.1"],
    ["update db image=a:2"],
    ["availability n1 drain"],
    ["down n1", "up n1"],
    ["remove db", "create db image=a:1 replicas=2"],
]


@pytest.mark.parametrize("lines", CHANGES)
def test_each_replica_keeps_its_own_host_name(stage, lines):
    play(stage, "create db image=a:1 replicas=2")
    before = running(stage)
    play(stage, *lines)
    assert running(stage)[0].id != before[0].id
    assert [t.default_hostname for t in running(stage)] == [t.default_hostname for t in before]
    assert before[0].default_hostname != before[1].default_hostname


def test_no_default_host_name_is_a_number(stage):
    play(stage, "create db75 image=a:1")  # its hash starts with twelve digits
    (task,) = running(stage)
    assert not task.default_hostname.isdecimal()
    assert not hexadecimal("0123456789ghijklmnopwxyz0")[:12].isdecimal()


def test_a_task_of_an_earlier_release_passes_on_its_host_name(stage):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    stage._put(replace(old, replica_hostname="", status=replace(old.status, started_at=1.0)))
    play(stage, "update db image=a:2", "fail db.1")
    assert running(stage)[0].default_hostname == old.short_id


def test_a_swarm_task_is_named_after_its_id(stage):
    play(stage, "create swarm image=a:1")
    assert running(stage)[0].default_hostname == running(stage)[0].short_id


def update(stage, monkeypatch, change):
    monkeypatch.setattr(stages, "changed", lambda spec, options: change(spec))
    play(stage, "update db")


@pytest.mark.parametrize("lines", CHANGES)
def test_a_single_replica_follows_its_written_volume(stage, lines):
    play(stage, "create db image=a:1")
    name = write(stage, running(stage)[0])
    play(stage, *lines)
    task, volume = running(stage)[0], stage.view.by_name(Volume, name)
    assert mounted(task) == [(name, "/data")]
    assert task.node_id == volume.node_id == ("n2" if "drain" in lines[0] else "n1")
    assert query.services_with_volume(stage.view, volume)


@pytest.mark.parametrize("line", ["update db image=a:2", "availability n1 drain"])
def test_a_volume_that_is_first_written_during_shutdown_is_passed_on(stage, monkeypatch, line):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    next_state = stage._next_state
    monkeypatch.setattr(stage, "_next_state", lambda task: None if task.id == old.id else next_state(task))
    stage.do(line)
    stage.tick(5)
    assert any(task.status.state == TaskState.READY for task in stage.view.tasks())
    name = write(stage, old, state=TaskState.SHUTDOWN)
    stage.tick(60)
    (new,) = running(stage)
    assert mounted(new) == [(name, "/data")]
    assert new.node_id == stage.view.by_name(Volume, name).node_id


@pytest.mark.parametrize(("replicas", "written", "left"), [(1, False, 1), (1, True, 0), (2, True, 2)])
def test_only_a_single_replica_with_data_waits_for_a_dead_node(stage, replicas, written, left):
    play(stage, f"create db image=a:1 replicas={replicas}")
    for task in running(stage) if written else ():
        write(stage, task)
    play(stage, "down n1")
    assert len(running(stage)) == left


def test_renewal_starts_afresh_once_and_deletes_nothing(stage, monkeypatch):
    def deployed(renew):
        def change(spec):
            from_file = StackSpecs(stack="shop", services=(with_container(spec, labels={}),))
            return with_renewal(from_file, [spec], list(stage.view.volumes()) if renew else None).services[0]

        return change

    play(stage, "create db image=a:1")
    old = write(stage, running(stage)[0])
    update(stage, monkeypatch, deployed(renew=True))
    (task,) = running(stage)
    assert mounted(task) == []
    assert not query.services_with_volume(stage.view, stage.view.by_name(Volume, old))
    new = write(stage, task)
    update(stage, monkeypatch, deployed(renew=False))
    assert running(stage)[0].id == task.id
    play(stage, "fail db.1")
    assert mounted(running(stage)[0]) == [(new, "/data")]
    update(stage, monkeypatch, lambda spec: with_container(spec, labels={}))  # as a rollback does
    assert mounted(running(stage)[0]) == [(new, "/data")]
    update(stage, monkeypatch, deployed(renew=True))
    assert mounted(running(stage)[0]) == []


def test_the_deploy_names_the_key_with_which_a_cache_opts_out(stage, monkeypatch):
    def notices():
        view = stage.view
        node = view.get(Node, running(stage)[0].node_id)
        return " ".join(drain_notices(node, [node], (), list(view.services()), running(stage)))

    play(stage, "create db image=a:1")
    write(stage, running(stage)[0])
    (warning,) = data_warnings(stage.view, [stage.view.by_name(Service, "db")])
    assert "keep_anonymous_volumes: false" in warning.text
    assert "restore point" not in warning.text + notices()
    update(stage, monkeypatch, lambda spec: with_container(spec, labels={DISCARD_LABEL: "true"}))
    assert mounted(running(stage)[0]) == []
    assert stage.view.by_name(Volume, write(stage, running(stage)[0])) is None
    assert "restore point" in notices()


CONF = VolumeSpec(name="conf", per_node=True, labels={UNTIL_CHANGED_LABEL: "true"})


def with_conf(stage, replicas=1, spec=CONF):
    stage._put(Volume(id="conf", spec=spec))
    play(stage, f"create db image=a:1 volume=conf replicas={replicas}")
    return running(stage)[0]


def change_conf(stage, task, **changes):
    update = TaskStatusUpdate(
        task_id=task.id, status=replace(task.status, changed_files=("conf",), **changes)
    )
    stage._change(lambda tx: report(tx, [update], SimpleNamespace(node_id=task.node_id)))


@pytest.mark.parametrize(
    ("replicas", "spec", "changed", "left"),
    [(1, CONF, True, 0), (1, CONF, False, 1), (2, CONF, True, 2), (1, replace(CONF, labels={}), True, 1)],
)
def test_a_shipped_file_ties_its_only_user_to_a_node_once_changed(stage, replicas, spec, changed, left):
    task = with_conf(stage, replicas, spec)
    if changed:
        change_conf(stage, task)
    play(stage, "down n1")
    assert len(running(stage)) == left


def test_a_changed_file_moves_in_a_drain_until_it_is_declared_per_node(stage):
    change_conf(stage, with_conf(stage))
    play(stage, "availability n1 drain")
    volume = stage.view.by_name(Volume, "conf")
    assert running(stage)[0].node_id == volume.node_id == with_new_spec(volume, CONF).node_id == "n2"
    assert not with_new_spec(volume, replace(CONF, labels={})).node_id


def test_no_task_starts_without_a_file_that_was_changed_during_shutdown(stage, monkeypatch):
    old, next_state, homes = with_conf(stage), stage._next_state, []

    def hold_old_task(task):
        state = None if task.id == old.id else next_state(task)
        if task.id != old.id and task.desired_state == TaskState.RUNNING and task.node_id:
            homes.append(stage.view.by_name(Volume, "conf").node_id == task.node_id)
        return state

    monkeypatch.setattr(stage, "_next_state", hold_old_task)
    stage.do("availability n1 drain")
    stage.tick(5)
    change_conf(stage, old, state=TaskState.SHUTDOWN)
    stage.tick(60)
    assert running(stage) and homes and all(homes)


def test_an_update_reports_that_a_volume_written_meanwhile_makes_it_stop_first(stage):
    play(
        stage, "create cache image=a:1", "create db image=a:1 update.order=start-first depends=cache:healthy"
    )
    play(stage, "update cache image=hang", "update db image=a:2")
    write(stage, running(stage)[0])
    play(stage, "update cache image=a:2")
    status = stage.view.by_name(Service, "db").update_status
    assert status.state == "completed"
    assert status.stop_first is not None


def overlapping(stage):
    """Return the old task and its starting successor, in a start-first update."""
    play(stage, "create db image=a:1 update.order=start-first", "update db image=hang")
    (new,) = (task for task in stage.view.tasks() if task.status.state == TaskState.STARTING)
    return running(stage)[0], new


def test_a_successors_first_write_does_not_stop_the_old_task_early(stage):
    old, new = overlapping(stage)
    write(stage, new)
    play(stage, "new-leader")
    assert [task.id for task in running(stage)] == [old.id]


def test_a_starting_successor_gives_way_to_one_that_inherits_the_old_tasks_first_write(stage):
    old, _ = overlapping(stage)
    name = write(stage, old)
    stage.tick(60)
    (new,) = (task for task in stage.view.tasks() if task.status.state == TaskState.STARTING)
    assert mounted(new) == [(name, "/data")]


def test_a_stopping_task_is_the_last_user_of_its_volume(stage, monkeypatch):
    play(stage, "create db image=a:1")
    (first,) = running(stage)
    play(stage, "fail db.1")
    (second,) = running(stage)
    name = write(stage, second)
    late = replace(first.status, state=TaskState.FAILED, started_at=1.0, finished_at=stage.now)
    stage._put(
        replace(first, desired_state=TaskState.SHUTDOWN, status=replace(late, state=TaskState.RUNNING))
    )
    write(stage, replace(first, status=late))
    monkeypatch.setattr(stage, "_next_state", lambda task: None)
    stopping = stage.view.get(Task, second.id)
    status = replace(stopping.status, started_at=2.0)
    stage._put(replace(stopping, desired_state=TaskState.SHUTDOWN, status=status))
    assert of_replica(stage.view, stage.view.by_name(Service, "db"), 1, "") == {"/data": name}


@pytest.mark.parametrize("history", [5, 1])
def test_a_replica_returns_to_a_volume_that_was_first_written_while_its_node_was_cut_off(stage, history):
    play(stage, f"cluster history={history}", "create db image=a:1")
    (old,) = running(stage)
    play(stage, "down n1")
    assert mounted(running(stage)[0]) == []
    name = reconnect_after_write(stage, old)
    assert [(task.node_id, mounted(task)) for task in running(stage)] == [("n1", [(name, "/data")])]
    assert diagnosis_of(stage).health.notice is None


def test_why_names_the_unused_volume_if_both_tasks_have_written(stage):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    play(stage, "down n1")
    (new,) = running(stage)
    used = write(stage, new)
    unused = reconnect_after_write(stage, old)
    assert [task.id for task in running(stage)] == [new.id]
    assert f"volume {unused} is not in use" in diagnosis_of(stage).summary
    play(stage, "fail db.1")
    assert mounted(running(stage)[0]) == [(used, "/data")]


def test_a_write_counts_even_if_the_managers_had_given_up_on_the_task():
    reported = TaskStatus(state=TaskState.SHUTDOWN, written_volumes=("/data",))
    assert merged(TaskStatus(state=TaskState.ORPHANED), reported) == replace(
        reported, state=TaskState.ORPHANED
    )


def reconnect_after_write(stage, task):
    stage._node(task.node_id, lambda node: replace(node, status=replace(node.status, state=NodeState.READY)))
    name = write(stage, task)
    stage.tick(60)
    return name


def diagnosis_of(stage):
    return explanations.service(stage.view.by_name(Service, "db"), snapshot(stage))


@pytest.mark.parametrize("options", ["replicas=2", "mode=global", "volume=rows"])
async def test_a_backup_saves_each_replicas_volumes_from_one_snapshot(stage, options):
    play(stage, f"create db image=a:1 {options}")
    for task in running(stage):
        write(stage, task, paths=("/db", "/wal"))
    play(stage, "update db image=a:2")
    specs = [volume.spec for volume in stage.view.volumes()]
    client = AsyncMock(
        **{
            f"{kind}.return_value": list(getattr(stage.view, kind)())
            for kind in ("volumes", "services", "tasks", "nodes")
        }
    )
    saved = [sorted(volume.spec.name for volume in group) for group in await groups(client)]
    assert sorted(saved) == sorted(sorted(source for source, _ in mounted(task)) for task in running(stage))
    assert sum(map(len, saved)) == len(specs)


def test_volume_backup_names_the_command_that_saves_an_inherited_volume(stage):
    play(stage, "create db image=a:1")
    name = write(stage, running(stage)[0])
    with pytest.raises(Conflict, match="pyswarm backup --volumes"):
        stage._change(lambda tx: request_backup(tx, tx.view.by_name(Volume, name)))


def test_each_task_of_a_global_service_keeps_the_volume_on_its_node(stage):
    play(stage, "create db image=a:1 mode=global")
    expected = {task.node_id: [(write(stage, task), "/data")] for task in running(stage)}
    play(
        stage,
        "update db image=a:2",
        "down n1",
        "availability n2 drain",
        "up n1",
        "availability n2 active",
        "node n4",
    )
    assert {task.node_id: mounted(task) for task in running(stage)} == {**expected, "n4": []}
    assert {v.node_id: [(v.spec.name, "/data")] for v in stage.view.volumes()} == expected


def test_an_inherited_volume_blocks_an_external_volumes_failover_until_the_service_opts_out(
    stage, monkeypatch
):
    def rows():
        return stage.view.by_name(Volume, "rows")

    play(stage, "volume rows copies=2 failover=2m", "create db image=a:1 volume=rows", "copied rows n2")
    write(stage, running(stage)[0], paths=("/db",))
    assert "the anonymous volume of db at /db has data" in replica_shortfall(stage.view, rows()).text
    assert "/db has no copies" in notes_on_protection(stage.view, [rows().spec])[0].text
    play(stage, "down n1", "tick 10m")
    assert rows().node_id == "n1"
    update(stage, monkeypatch, lambda spec: with_container(spec, labels={DISCARD_LABEL: "true"}))
    play(stage, "tick 10m")
    assert [task.node_id for task in running(stage)] == [rows().node_id] == ["n2"]


@pytest.mark.parametrize("home_is_down", [False, True])
def test_a_replica_returns_to_a_volume_that_a_removed_services_task_reports_late(stage, home_is_down):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    (record,) = new_records(
        stage.view, replace(old, status=replace(old.status, written_volumes=("/data",))), ()
    )
    play(stage, "remove db", "down n1", "create db image=a:1")
    if not home_is_down:
        play(stage, "up n1")
    stage._put(record)
    play(stage, "up n1" if home_is_down else "tick 1s")
    assert [(task.node_id, mounted(task)) for task in running(stage)] == [
        ("n1", [(record.spec.name, "/data")])
    ]


def held_by(stage, node_id):
    return [volume.name for volume in volumes_held_by(stage.view, node_id).volumes]


@pytest.mark.parametrize(
    ("options", "lines", "needed"), [("", [], True), ("", ["scale db 0"], True), ("mode=global", [], False)]
)
def test_a_node_cannot_leave_with_a_replicas_anonymous_volume(stage, options, lines, needed):
    play(stage, f"create db image=a:1 {options}")
    task = running(stage)[0]
    name = write(stage, task)
    play(stage, *lines)
    assert held_by(stage, task.node_id) == ([name] if needed else [])


def test_a_node_can_leave_with_an_anonymous_volume_that_was_superseded(stage):
    play(stage, "create db image=a:1")
    (old,) = running(stage)
    play(stage, "down n1")
    (new,) = running(stage)
    used = write(stage, new)
    reconnect_after_write(stage, old)
    assert (held_by(stage, "n1"), held_by(stage, new.node_id)) == ([], [used])


FORGED = {STACK_LABEL: "shop", OWNER_SERVICE_LABEL: "db", OWNER_REPLICA_LABEL: "1", PATH_LABEL: "/opt"}


@pytest.mark.parametrize("name", ["shop_mine", "f" * 64])
@pytest.mark.parametrize("before_upgrade", [False, True])
def test_labels_give_a_volume_to_no_service(stage, name, before_upgrade):
    play(stage, "create db image=a:1")
    write(stage, running(stage)[0], started_at=1.0)
    forged = Volume(id="v", spec=VolumeSpec(name=name, labels=FORGED), node_id="n1")
    if before_upgrade:
        upgrade(stage, forged)
    else:
        stage._put(forged)
    play(stage, "new-leader", "fail db.1")
    assert [path for _, path in mounted(running(stage)[0])] == ["/data"]
    assert stage.view.get(Volume, "v").spec.labels == {STACK_LABEL: "shop"}


@pytest.mark.parametrize("lines", [[], [f"update db image=a:{n}" for n in range(2, 10)], ["remove db"]])
def test_a_volume_of_0_5_gets_its_owner_and_keeps_its_labels(stage, lines):
    play(stage, "create db image=a:1")
    volume = stage.view.by_name(Volume, write(stage, running(stage)[0], started_at=1.0))
    play(stage, *lines)
    upgrade(stage, replace(volume, owner=None))
    upgraded = stage.view.get(Volume, volume.id)
    assert (upgraded.owner, upgraded.spec.labels) == (volume.owner, {**FORGED, PATH_LABEL: "/data"})


def test_only_declared_paths_are_inherited(stage):
    play(stage, "create db image=a:1")
    name = write(stage, running(stage)[0], paths=("/data", "/opt"))
    play(stage, "update db image=a:2")
    (task,) = running(stage)
    status = replace(task.status, image_id="a2", image_volumes=("/data/",), started_at=1.0)
    stage._put(replace(task, status=status))
    assert mounted(running(stage)[0]) == [(name, "/data")]
    play(stage, "fail db.1")
    assert running(stage)[0].inherited_volumes == {"/data": name}
    play(stage, "update db image=a:1")
    assert len(mounted(running(stage)[0])) == 2


@pytest.mark.parametrize("options", ["", "volume=rows", "volume=rows replicas=4 volumes_per_slot=true"])
def test_each_of_a_replicas_volumes_leads_to_the_same_group(stage, options):
    play(stage, f"create db image=a:1 {options}")
    for task in running(stage):
        write(stage, task, paths=("/keys", "/wal"))
    play(stage, "update db image=a:2")
    names = sorted(name for name, _ in mounted(running(stage)[0]))
    for name in names:
        assert [v.spec.name for v in consistency_group(stage.view, stage.view.by_name(Volume, name))] == names


@pytest.mark.parametrize(("ref", "slot"), [("db:/data", 1), ("db.1:/data/", 1), ("db.2:/data", 2)])
def test_a_volume_is_found_by_its_service_and_path(stage, ref, slot):
    play(stage, "create db image=a:1 replicas=2")
    names = {task.slot: write(stage, task) for task in running(stage)}
    assert query.find(stage.view, "volume", ref).spec.name == names[slot]
