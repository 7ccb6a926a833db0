"""A replacement of a whole stack leaves either the old state or the new one, whatever happens to it."""

from dataclasses import replace

import pytest

from manager.auth.rbac import Access
from manager.data.replacements.requests import Subject, stage_replacement
from manager.data.requests.handlers import stage_update
from manager.services.desired import create_service, update_service
from pyswarm.api import LEASE, ReplacementRequest, UpdateRequest
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Volume
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.generations import StoredData, generation_of, may_serve
from pyswarm.specs import STACK_LABEL, BackupSpec, with_container

OLD = {"db": "db:1", "web": "web:1", "worker": "worker:1"}
NEW = {"db": "db:2", "web": "web:2", "worker": "worker:2", "added": "added:2"}
VOLUMES = ("data", "files")


@pytest.fixture
def stage(stage):
    stage.do("volume data copies=2 failover=2m", "volume files")
    for name, node in zip(VOLUMES, ("n1", "n2"), strict=True):
        spec = replace(
            volume(stage, name).spec, labels={STACK_LABEL: "shop"}, backup=BackupSpec(to="/b", secret="s")
        )
        stage._put(replace(volume(stage, name), spec=spec, node_id=node, stored_on=node))
    stage.do(
        "create db image=db:1 volume=data",
        "create web image=web:1 volume=files",
        "create worker image=worker:1",
    )
    stage.tick(60)
    copied = stage._copied
    stage.slow_nodes = set()
    stage._copied = lambda v: v if v.move and v.move.to in stage.slow_nodes else copied(v)
    return stage


def apply_definition(tx):
    for name in OLD:
        service = tx.view.service_named(name)
        update_service(tx, service, with_container(service.spec, image=NEW[name]))
    if tx.view.service_named("added") is None:
        create_service(tx, with_container(replace(service.spec, name="added"), image=NEW["added"]))


def send(stage, action, id="first000", **fields):
    request = ReplacementRequest(action=action, id=id, stack="shop", **fields)
    stage._change(
        lambda tx: stage_replacement(tx, Subject("shop", None, lambda: apply_definition(tx)), request)
    )
    stage.tick(0)


def begin(stage, id="first000", volumes=VOLUMES):
    send(stage, "begin", id, volumes=volumes, paused=("web", "worker"), fills_first=True)


def switch(stage, id="first000"):
    send(stage, "stop", id)
    send(stage, "commit", id)


def update(stage, name, **fields):
    request = UpdateRequest(kind="volume", id=name, **fields)
    stage._change(lambda tx: stage_update(tx, volume(stage, name), request, Access()))
    stage.tick(0)


def volume(stage, name):
    return stage.view.by_name(Volume, name)


def images(stage):
    tasks = (task for task in stage.view.tasks() if running(task) and stage.view.is_ready(task.node_id))
    return {task.service_name: task.spec.container.image for task in tasks}


def sources(stage):
    """Return the replacement from which each volume has its data."""
    return [generation_of(volume(stage, name)).source.partition(".new-")[2] for name in VOLUMES]


def commit_without_n1(stage):
    """The node of `data` has not swapped yet, while that of `files` has."""
    begin(stage)
    stage.slow_nodes.add("n1")
    switch(stage)
    assert [volume(stage, name).move.phase for name in VOLUMES] == ["finishing", "finished"]


def test_the_stack_runs_while_its_data_is_made_and_then_switches_at_once(stage):
    before = {task.id for task in stage.view.tasks() if running(task)}
    begin(stage)
    stage.tick(LEASE - 1)
    assert {task.id for task in stage.view.tasks() if running(task)} == before
    with pytest.raises(Invalid, match="before it is open"):
        send(stage, "commit")

    switch(stage)
    stage.tick(60)

    assert (images(stage), sources(stage)) == (NEW, ["first000"] * 2)


@pytest.mark.parametrize("has_stopped", [False, True])
@pytest.mark.parametrize("fault", ["abandon", "lease", "node"])
def test_a_fault_before_the_commit_leaves_the_old_state(stage, fault, has_stopped):
    begin(stage, volumes=(*VOLUMES, "removed"))
    if has_stopped:
        send(stage, "stop")
        assert images(stage) == {}
    if fault == "abandon":
        send(stage, "abandon")
    elif fault == "node":
        stage.do("down n2", "tick 1", "up n2")
    else:
        stage.tick(LEASE)
    with pytest.raises(Conflict, match="given up"):
        send(stage, "commit")
    stage.tick(60)
    assert (images(stage), sources(stage), volume(stage, "removed")) == (OLD, ["", ""], None)


def test_a_volume_that_leaves_the_refill_ends_it_for_all(stage):
    stage.do("down n1")
    begin(stage)
    update(stage, "data", snapshot="latest", node="n3")
    with pytest.raises(Conflict, match="given up"):
        switch(stage)
    assert volume(stage, "files").move is None


@pytest.mark.parametrize(
    "fault", ["down n1", "down n2", "availability n1 drain", "availability n2 drain", "new-leader", "error"]
)
def test_nothing_starts_until_every_node_has_swapped(stage, fault):
    stage.do("copied data n3")
    commit_without_n1(stage)
    if fault == "error":
        stage._put(
            replace(volume(stage, "data"), move=replace(volume(stage, "data").move, error="disk full"))
        )
    else:
        stage.do(fault)
    send(stage, "abandon")
    stage.tick(3600)  # far beyond the failover time
    assert (images(stage), sources(stage)) == ({}, ["", ""])

    stage.slow_nodes.clear()
    stage.do("up n1 n2")
    stage.tick(600)

    assert (images(stage), sources(stage)) == (NEW, ["first000"] * 2)


@pytest.mark.parametrize("name", VOLUMES)
@pytest.mark.parametrize(
    "fields",
    [
        {"node": "n1", "move": True},
        {"node": "n2", "move": True},
        {"node": "n3"},
        {"node": ""},
        {"snapshot": "latest"},
        {"node": "n3", "loaded": True},
    ],
)
def test_no_request_interrupts_a_swap_that_can_finish(stage, name, fields):
    commit_without_n1(stage)
    before = [volume(stage, each) for each in VOLUMES]
    if fields.get("move") and fields["node"] == volume(stage, name).node_id:
        update(stage, name, **fields)
    else:
        with pytest.raises(Conflict, match="switching to its new data"):
            update(stage, name, **fields)
    assert [volume(stage, each) for each in VOLUMES] == before


def test_a_drain_leaves_the_new_data_on_its_node(stage):
    begin(stage)
    stage.do("availability n1 drain")
    stage.tick(10)
    assert {(scratch.node_id, scratch.move) for scratch in stage.view.scratch_volumes()} == {
        ("n1", None),
        ("n2", None),
    }
    with pytest.raises(Invalid, match="must stay on its node"):
        update(stage, "files.new-first000", node="n3", move=True)


@pytest.mark.parametrize("loss", ["down n1", "forget-node n1"])
def test_a_volume_whose_node_is_lost_gets_another(stage, loss):
    stage.do(loss)
    begin(stage)
    switch(stage)
    stage.tick(60)
    assert (images(stage), sources(stage)) == (NEW, ["first000"] * 2)
    assert volume(stage, "data").node_id != "n1"


def test_a_removed_volume_joins_those_that_its_service_mounts(stage):
    def mount_both(tx):
        service = tx.view.service_named("web")
        [mount] = service.spec.task.container.mounts
        mounts = (mount, replace(mount, source="removed", target="/removed"))
        update_service(tx, service, with_container(service.spec, mounts=mounts))

    request = ReplacementRequest(
        action="begin", id="first000", stack="shop", volumes=("removed",), fills_first=True
    )
    stage._change(lambda tx: stage_replacement(tx, Subject("shop", None, lambda: mount_both(tx)), request))
    assert volume(stage, "removed").move.to == "n2"
    assert len(stage.view.service_named("web").spec.task.container.mounts) == 1


def test_another_restore_gets_past_a_node_that_never_returns(stage):
    commit_without_n1(stage)
    stage.do("down n1")
    begin(stage, "second00")
    switch(stage, "second00")
    stage.tick(60)
    assert (images(stage), sources(stage)) == (NEW, ["second00"] * 2)


def test_so_does_a_restore_of_its_volume(stage):
    commit_without_n1(stage)
    stage.do("down n1")
    update(stage, "data", snapshot="latest", node="n3")
    stage.tick(60)
    assert (images(stage), volume(stage, "data").node_id, sources(stage)[1]) == (NEW, "n3", "first000")


@pytest.mark.parametrize("way_out", ["abandoned restore", "forget-node n1"])
def test_a_swap_that_was_given_up_never_lets_the_old_data_serve(stage, way_out):
    old = StoredData(generation=generation_of(volume(stage, "data")))
    commit_without_n1(stage)
    stage.do("down n1")
    if way_out == "abandoned restore":
        begin(stage, "second00")
        send(stage, "abandon", "second00")
    else:
        stage.do(way_out)
    assert not stage.view.volumes_being_replaced() and not may_serve(volume(stage, "data"), old)


def test_a_volume_of_another_stack_is_refused(stage):
    stage.do("volume foreign")
    with pytest.raises(Invalid, match="not in stack shop"):
        begin(stage, volumes=("foreign",))
