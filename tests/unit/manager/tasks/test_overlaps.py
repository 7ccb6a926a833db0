"""An explicit `start-first` lets a replica's old and new task share its volumes, and plans say when it does not."""

from dataclasses import replace

import pytest

from manager.services.pauses import explain_pause
from manager.tasks.overlaps import find_task_obstacle
from pyswarm.objects import DatabaseFiles, MountContent, Service, Task, TaskState, TaskStatus
from pyswarm.specs import Mount, with_container
from tests.unit.manager.tasks.replica_steps import mounted, play, running, write

EXPLICIT = "update.explicit_order=start-first"
SQLITE = MountContent(
    target="/data", source="data", has_content=True, database=DatabaseFiles(engine="sqlite")
)


@pytest.fixture
def stage(stage):
    stage.found_database = False
    return stage


def web(stage):
    return stage.view.by_name(Service, "web")


def started(stage):
    """Return the tasks that have a container, oldest first."""
    tasks = (t for t in stage.view.tasks() if t.status.state in (TaskState.STARTING, TaskState.RUNNING))
    return sorted(tasks, key=lambda task: task.meta.created_at)


def stop_first_note(stage):
    return web(stage).update_status.stop_first


@pytest.mark.parametrize("volume", ["volume=data", "volume=data volumes_per_slot=true"])
def test_the_new_task_starts_beside_the_old_one(stage, volume):
    play(stage, f"create web image=a:1 {volume} {EXPLICIT}", "update web image=hang")
    old, new = started(stage)
    assert old.node_id == new.node_id and stop_first_note(stage) is None


def test_a_bad_release_leaves_the_old_task_running(stage):
    play(stage, f"create web image=a:1 volume=data {EXPLICIT} update.failure_action=rollback")
    (old,) = running(stage)
    play(stage, "update web image=crash")
    assert web(stage).update_status.state == "rollback_completed"
    assert [task.id for task in started(stage)] == [old.id]


@pytest.mark.parametrize(
    ("options", "found_database", "why"),
    [
        ("update.order=start-first", False, "serves one task at a time"),  # the default for domains
        (EXPLICIT, True, "holds a database"),
        (EXPLICIT, None, "cannot tell"),
        (f"{EXPLICIT} canary=0.5", False, "canary"),
        (f"{EXPLICIT} host_port=80", False, "port"),
        (f"{EXPLICIT} memory=3", False, "insufficient"),
    ],
)
def test_the_old_task_stops_first_and_the_status_says_why(stage, options, found_database, why):
    stage.found_database = found_database
    play(stage, "ingress", f"create web image=a:1 volume=data {options}", "update web image=hang")
    assert [task.status.state for task in started(stage)] == [TaskState.STARTING]
    assert why in stop_first_note(stage).text


@pytest.mark.parametrize(("order", "count"), [("update.order=start-first", 1), (EXPLICIT, 2)])
def test_only_an_explicit_order_shares_an_anonymous_volume(stage, order, count):
    play(stage, f"create web image=a:1 {order}")
    name = write(stage, running(stage)[0])
    play(stage, "update web image=hang")
    assert len(started(stage)) == count
    assert mounted(started(stage)[-1]) == [(name, "/data")]


def test_a_database_that_appears_ends_the_overlap(stage):
    play(stage, f"create web image=a:1 volume=data {EXPLICIT}", "update web image=hang")
    _, new = started(stage)
    stage._put(replace(web(stage), contents=(SQLITE,)))
    stage.tick(1)
    assert [task.id for task in started(stage)] == [new.id]


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_a_rollback_follows_its_own_order(stage, order):
    settings = f"{EXPLICIT} rollback.explicit_order={order}"
    play(stage, f"create web image=a:1 volume=data {settings}", "update web image=a:2")
    (old,) = running(stage)
    stage.do("freeze", "rollback web")
    (new,) = (task for task in stage.view.tasks() if task.status.state == TaskState.ASSIGNED)
    stage._change(lambda tx: stage._report(tx, new, TaskState.READY))
    released = {task.id for task in stage.view.tasks() if task.desired_state == TaskState.RUNNING}
    assert released == ({old.id, new.id} if order == "start-first" else set())


def test_a_drain_stops_the_writer_before_its_volume_moves(stage):
    play(stage, f"create web image=a:1 volume=data {EXPLICIT} stop_signal=SIGWINCH")  # which it ignores
    (old,) = running(stage)
    play(stage, f"availability {stage.view.hostname(old.node_id)} drain")
    assert [(task.id, task.desired_state) for task in started(stage)] == [(old.id, TaskState.SHUTDOWN)]


def test_a_restore_stops_both_writers(stage):
    play(stage, f"create web image=a:1 volume=data {EXPLICIT} stop_signal=SIGWINCH", "update web image=hang")
    play(stage, "restore data")
    assert [task.desired_state for task in started(stage)] == [TaskState.SHUTDOWN] * 2


def predict(stage, change=lambda spec: with_container(spec, image="a:2")):
    service = web(stage)
    changed = replace(service, spec=change(service.spec), spec_version=service.spec_version + 1)
    return explain_pause(stage.view, changed, stage.now)


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ("", "it stops first; `update_config: {order: start-first}` avoids that"),
        ("volume=data", "it has a volume; `update_config: {order: start-first}` avoids that, if"),
        ("volume=data update.order=start-first", "it has a volume;"),
        ("volume=data host_port=80", "the new task needs the old one's host port"),
        (f"volume=data memory=3 {EXPLICIT}", "there is no room"),
        (f"volume=data {EXPLICIT}", None),
        ("update.order=start-first", None),
        ("volume=data replicas=2", None),
    ],
)
def test_a_plan_says_why_a_service_pauses(stage, options, why):
    play(stage, f"create web image=a:1 {options}")
    assert predict(stage) is None if why is None else predict(stage).startswith(why)


@pytest.mark.parametrize("options", ["", EXPLICIT])
def test_a_plan_does_not_name_the_setting_where_it_would_not_help(stage, options):
    play(stage, f"create web image=a:1 volume=data {options}")

    def ship_files(spec):
        return with_container(spec, mounts=(replace(spec.task.container.mounts[0], bundle="new"),))

    assert predict(stage, ship_files) == "the update writes project files into its volume"
    stage._put(replace(web(stage), contents=(SQLITE,)))
    assert predict(stage) == "its volume holds a database"


@pytest.mark.parametrize(("found_database", "count"), [(True, 1), (False, 2)])
def test_a_database_in_a_nodes_directory_gets_no_second_writer(stage, found_database, count):
    stage.found_database = found_database
    play(stage, "create web image=a:1 update.order=start-first")
    mounts = (Mount(type="bind", source="/srv/app", target="/data"),)
    stage._put(replace(web(stage), spec=with_container(web(stage).spec, mounts=mounts)))
    play(stage, "update web image=hang")
    assert len(started(stage)) == count


def test_the_reason_names_the_file_that_the_old_task_holds():
    new = Task(id="new", status=TaskStatus(found_database=True, held_file="/data/LOCK"))
    assert "keeps /data/LOCK locked" in find_task_obstacle(new, Task(id="old")).text
