"""The leader holds services stopped for a client that makes new data, and starts them again whatever becomes of it."""

from dataclasses import replace

import pytest

from manager.data.replacements.requests import Subject, stage_replacement
from manager.data.replicas.replication import backups_due
from manager.services.desired import create_service, update_service
from pyswarm.api import LEASE, ReplacementRequest
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.one_off import one_off
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Service, Volume
from pyswarm.rules.tasks.states import live, running
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.specs import BackupSpec, Mount, RestartPolicy, with_container

ID = "first000"
SCRATCH = f"data.new-{ID}"
OLD = {"db": "old:1", "app": "app:1"}


@pytest.fixture
def stage(stage):
    stage.do("create db image=old:1 volume=data")
    stage.do("create app image=app:1")
    return stage


def send(stage, action, id=ID, **fields):
    request = ReplacementRequest(action=action, id=id, service="db", **fields)
    service = stage.view.by_name(Service, "db")
    stage._change(lambda tx: stage_replacement(tx, Subject(stack_of(service), service), request))
    stage.tick(0)


def begin(stage, id=ID):
    send(stage, "begin", id, volumes=("data",), paused=("app",))


def commit(stage):
    spec = stage.view.by_name(Service, "db").spec
    send(stage, "commit", spec=with_container(spec, image="new:1"), upgraded_from=spec)


def start_job(stage, name="job", image="tool:1", volumes=("data", SCRATCH)):
    mounts = tuple(Mount(source=volume, target=f"/{volume}") for volume in volumes)
    spec = with_container(stage.view.by_name(Service, "db").spec, image=image, mounts=mounts)
    stage._change(lambda tx: create_service(tx, one_off(spec, name, ())))
    stage.tick(0)


def data(stage):
    return stage.view.by_name(Volume, "data")


def state(stage):
    replacement = data(stage).replacement
    return replacement and replacement.state


def images(stage):
    """Return the image that each service runs."""
    return {task.service_name: task.spec.container.image for task in stage.view.tasks() if running(task)}


def test_a_commit_switches_the_data_and_the_spec_together(stage):
    before = generation_of(data(stage))
    begin(stage)
    assert (state(stage), images(stage)) == ("open", {})

    commit(stage)
    stage.tick(10)

    assert images(stage) == {"db": "new:1", "app": "app:1"}
    assert generation_of(data(stage)).id != before.id and data(stage).move is None
    upgrade = stage.view.by_name(Service, "db").last_upgrade
    assert (upgrade.previous.task.container.image, upgrade.volumes) == ("old:1", ("data",))


def test_the_database_answers_until_its_writers_have_stopped(stage):
    stage.do("update app stop_signal=SIGWINCH")
    stage.tick(60)
    begin(stage)
    assert (state(stage), images(stage)["db"]) == ("pausing", "old:1")
    with pytest.raises(Invalid, match="before it is open"):
        commit(stage)


def test_only_its_own_jobs_may_mount_the_volume(stage):
    begin(stage)
    start_job(stage)
    start_job(stage, "stranger", volumes=("data",))
    assert images(stage) == {"db-job": "tool:1"}


def test_a_job_that_a_killed_client_has_left_does_not_hold_it_up(stage):
    mounts = (Mount(source="data", target="/old", read_only=True),)
    spec = with_container(stage.view.by_name(Service, "db").spec, mounts=mounts)
    stage._change(lambda tx: create_service(tx, one_off(spec, "check", ())))
    stage.tick(1)
    assert "db-check" in images(stage)
    begin(stage)
    assert (state(stage), images(stage)) == ("open", {})


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_the_services_start_on_their_old_data_when_the_client_is_gone(stage, has_new_leader):
    before = generation_of(data(stage))
    begin(stage)
    start_job(stage)
    if has_new_leader:
        stage.new_leader()
    stage.tick(LEASE - 1)
    assert images(stage) == {"db-job": "tool:1"}

    stage.tick(10)

    assert (images(stage), generation_of(data(stage))) == (OLD, before)
    with pytest.raises(Conflict, match="given up"):
        commit(stage)
    begin(stage, "second00")
    assert state(stage) == "open"


def test_a_renewed_lease_outlasts_a_change_of_leader(stage):
    begin(stage)
    for _ in range(3):
        stage.tick(LEASE - 1)
        stage.new_leader()
        send(stage, "renew")
    assert (state(stage), images(stage)) == ("open", {})


def test_the_database_does_not_start_while_a_job_may_have_its_files_open(stage):
    begin(stage)
    start_job(stage, image="busy:1")
    send(stage, "abandon")
    stage.tick(600)
    assert (state(stage), images(stage)) == ("abandoned", {"db-job": "busy:1"})


def test_a_committed_refill_finishes_without_its_client_after_an_outage(stage):
    begin(stage)
    stage.do("freeze")
    commit(stage)
    stage.do(f"down {data(stage).node_id}")
    send(stage, "abandon")
    stage.new_leader()
    stage.tick(600)
    assert (state(stage), images(stage)) == ("committed", {})

    stage.do(f"up {data(stage).node_id}")
    stage.do("thaw")
    stage.tick(60)

    assert images(stage) == {"db": "new:1", "app": "app:1"}
    assert generation_of(data(stage)).source == SCRATCH


def test_the_writers_start_again_if_the_database_is_removed(stage):
    before = generation_of(data(stage))
    begin(stage)
    stage.do("remove db")
    stage.tick(LEASE + 10)
    assert (images(stage), state(stage), generation_of(data(stage))) == ({"app": "app:1"}, None, before)


def test_a_deploy_meanwhile_starts_nothing_and_is_not_lost(stage):
    begin(stage)
    stage.do("update app image=app:2")
    stage.do("update db memory=1")
    stage.tick(10)
    assert images(stage) == {}

    commit(stage)
    stage.tick(60)

    assert images(stage) == {"db": "new:1", "app": "app:2"}
    assert stage.view.by_name(Service, "db").spec.task.resources.reservations.memory


def test_a_service_that_has_got_another_volume_keeps_its_spec(stage):
    begin(stage)
    stage.do("update db volume=other")
    with pytest.raises(Conflict, match="no longer writes to volume data"):
        commit(stage)


def test_a_backup_waits(stage):
    backup = BackupSpec(to="/backups", secret="key", every=60.0)
    stage._put(replace(data(stage), spec=replace(data(stage).spec, backup=backup)))
    stage.tick(600)
    begin(stage)

    assert not backups_due(stage.view, stage.now)[0]
    send(stage, "abandon")
    stage.tick(600)
    assert [volume.spec.name for group in backups_due(stage.view, stage.now)[0] for volume in group] == [
        "data"
    ]


def test_a_restore_and_another_refill_are_refused(stage):
    begin(stage)
    with pytest.raises(Conflict, match="wait for that to finish"):
        stage.do("restore data")
    with pytest.raises(Conflict, match="wait for that to finish"):
        begin(stage, "second00")


def test_a_repeated_request_changes_nothing(stage):
    begin(stage)
    begin(stage)
    assert (state(stage), len(stage.view.scratch_volumes())) == ("open", 1)


def test_a_service_of_another_stack_cannot_be_paused(stage):
    stage.do("create swarm image=other:1")
    with pytest.raises(Invalid, match="not in the stack"):
        send(stage, "begin", volumes=("data",), paused=("swarm",))


@pytest.mark.parametrize("end", ["commit", "load", "abandon"])
def test_what_it_has_stopped_starts_again_whatever_its_restart_policy(stage, end):
    for name in OLD:
        service = stage.view.by_name(Service, name)
        never = replace(service.spec.task, restart=RestartPolicy(condition="none"))
        spec = replace(service.spec, labels={}, task=never)  # a stack's tasks return anyway
        stage._change(lambda tx: update_service(tx, service, spec, force=True))  # noqa: B023
    stage.tick(60)
    begin(stage)
    assert (state(stage), images(stage)) == ("open", {})

    if end == "commit":
        commit(stage)
    elif end == "load":
        send(stage, "commit", spec=stage.view.by_name(Service, "db").spec)
    else:
        send(stage, "abandon")
    stage.tick(10)

    assert images(stage) == (OLD | {"db": "new:1"} if end == "commit" else OLD)


def test_only_a_revert_ends_the_way_back_from_an_upgrade(stage):
    begin(stage)
    commit(stage)
    upgrade = stage.view.by_name(Service, "db").last_upgrade
    for id, is_revert, expected in (("load0000", False, upgrade), ("revert00", True, None)):
        stage.tick(10)
        begin(stage, id)
        send(stage, "commit", id, spec=stage.view.by_name(Service, "db").spec, is_revert=is_revert)
        assert stage.view.by_name(Service, "db").last_upgrade == expected


def test_new_data_ends_the_delay_from_earlier_crashes(stage):
    for name in OLD:
        stage.do(f"update {name} image=crash:1")
    for _ in range(100):
        stage.tick(5)
    assert all(task.not_before > stage.now + 20 for task in stage.view.tasks() if live(task))
    begin(stage)
    before = {task.id for task in stage.view.tasks() if task.status.started_at}

    commit(stage)
    stage.tick(3)

    started = (task for task in stage.view.tasks() if task.status.started_at and task.id not in before)
    assert {task.service_name for task in started} == set(OLD)


def test_another_refill_gets_past_a_swap_that_keeps_failing(stage):
    begin(stage)
    copied, stage._copied = stage._copied, lambda volume: volume
    commit(stage)
    with pytest.raises(Conflict, match="wait for that to finish"):
        begin(stage, "second00")
    stage._put(replace(data(stage), move=replace(data(stage).move, error="disk failure")))
    stage._copied = lambda volume: volume if volume.move and volume.move.error else copied(volume)

    begin(stage, "second00")

    assert (data(stage).replacement.id, state(stage), images(stage)) == ("second00", "open", {})
