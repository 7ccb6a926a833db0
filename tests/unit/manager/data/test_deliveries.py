"""Once new files for a node's directory are committed, the leader has them copied, and nothing starts before that."""

from dataclasses import replace

import pytest

from manager.data.replacements.requests import Subject, stage_replacement
from manager.services.desired import update_service
from pyswarm.api import LEASE, ReplacementRequest
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.one_off import one_off
from pyswarm.objects import TaskState, Volume
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.volume_state import describe_stuck_swap
from pyswarm.specs import Mount, RestartPolicy, with_container

OLD, NEW = {"db": "db:1", "app": "app:1"}, {"db": "db:2", "app": "app:1"}
COPYING = {"db-copy": "copy:1"}


@pytest.fixture
def stage(stage):
    stage.do("create db image=db:1 constraint=node.hostname==n1", "create app image=app:1", "tick 60")
    return stage


def send(stage, action, id="first000", **fields):
    request = ReplacementRequest(action=action, id=id, service="db", **fields)
    stage._change(lambda tx: stage_replacement(tx, Subject("shop", service(stage)), request))
    stage.tick(0)


def begin(stage, id="first000", kept="kept"):
    send(stage, "begin", id, volumes=(kept,), paused=("app",), node="n1")


def commit(stage, **fields):
    spec = service(stage).spec
    mounts = tuple(Mount(source=name, target=f"/{name}") for name in ("kept", "kept.new-first000"))
    job = one_off(with_container(spec, image="copy:1", mounts=mounts), "copy", ())
    job = replace(job, task=replace(job.task, restart=RestartPolicy(condition="on-failure")))
    send(stage, "commit", **{"spec": with_container(spec, image="db:2"), "job": job, **fields})


def service(stage):
    return stage.view.service_named("db")


def kept(stage):
    return stage.view.by_name(Volume, "kept")


def images(stage):
    tasks = (task for task in stage.view.tasks() if running(task) and stage.view.is_ready(task.node_id))
    return {task.service_name: task.spec.container.image for task in tasks}


def test_a_client_that_vanishes_before_the_commit_leaves_the_old_state(stage):
    begin(stage)
    stage.tick(LEASE + 60)
    assert (images(stage), kept(stage)) == (OLD, None)


@pytest.mark.parametrize(
    "faults",
    [
        (),
        ("new-leader",),
        ("fail db-copy.1", "tick 60", "fail db-copy.1"),
        ("down n1", "tick 3600", "up n1"),
        ("availability n1 drain", "tick 60", "availability n1 active"),
        ("force db",),
    ],
)
def test_the_services_start_only_once_the_copy_is_complete(stage, faults):
    stage._change(
        lambda tx: update_service(tx, service(stage), replace(service(stage).spec, pre_deploy=("migrate",)))
    )
    begin(stage)
    commit(stage)
    send(stage, "abandon")
    for step in (*faults, "tick 600"):
        stage.do(step)
        assert set(images(stage)) <= set(COPYING)
    assert images(stage) == COPYING

    stage.do("complete db-copy.1", "tick 60")
    stage.do(f"complete {service(stage).pre_deploy_job}.1")

    assert (images(stage), kept(stage).move, stage.view.service_named("db-copy")) == (NEW, None, None)
    assert not service(stage).is_pre_deploy_due and kept(stage).kept_at


def test_a_container_that_was_stopped_for_the_copy_starts_without_the_client(stage):
    stage.do("remove db", "tick 60", "create db image=db:1 standalone=true", "tick 60")
    begin(stage)
    commit(stage, spec=replace(with_container(service(stage).spec, image="db:2"), stopped=True))
    stage.tick(60)
    assert images(stage) == COPYING

    stage.do("complete db-copy.1", "tick 60")
    assert images(stage) == NEW


def test_the_copy_waits_for_a_server_that_the_refill_could_not_pause(stage):
    stage.do("update db stop_signal=SIGWINCH", "tick 60")
    begin(stage)
    replacement = replace(kept(stage).replacement, state="open")
    stage._put(replace(kept(stage), move=replace(kept(stage).move, replacement=replacement)))
    commit(stage)
    assert images(stage) == {"db": "db:1"}
    [server] = filter(running, stage.view.tasks())
    stage._change(lambda tx: stage._report(tx, server, TaskState.SHUTDOWN))
    stage.tick(1)
    assert images(stage) == COPYING


@pytest.mark.parametrize(
    ("fault", "way_out"), [("fail db-copy.1", "remove db-copy"), ("down n1", "forget-node n1")]
)
def test_a_copy_that_is_given_up_leaves_its_service_stopped(stage, fault, way_out):
    begin(stage)
    commit(stage)
    stage.do(fault)
    nodes = {node.id: node for node in stage.view.nodes()}
    assert "pyswarm service rm" in describe_stuck_swap(kept(stage), nodes)
    with pytest.raises(Conflict, match="is getting new files"):
        begin(stage, "second00", "other")

    stage.do(way_out, "tick 600")

    assert (images(stage), service(stage).spec.stopped) == ({"app": "app:1"}, True)
    assert (kept(stage).move, kept(stage).kept_at) == (None, 0)


def test_a_commit_needs_a_job_of_the_service(stage):
    begin(stage)
    with pytest.raises(Invalid, match="needs a job"):
        commit(stage, job=None)
    with pytest.raises(Invalid, match="only a one-off job of db"):
        commit(stage, job=replace(service(stage).spec, name="other"))
