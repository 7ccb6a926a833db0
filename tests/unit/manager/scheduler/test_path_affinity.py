"""A service of a Compose-style stack stays on the node whose directory it writes to, and any with its database."""

from dataclasses import replace

import pytest

from manager.mounts.mount_contents import record_contents
from manager.services.desired import create_service
from pyswarm.identity.one_off import one_off
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import DatabaseFiles, Volume
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.tasks.node_paths import SHARED_LABEL
from pyswarm.specs import STACK_LABEL, Driver, Mount, with_container
from pyswarm.status import wording
from tests.golden import stage as stages
from tests.unit.manager.tasks.replica_steps import play, running

BIND = Mount(type="bind", source="/srv/db", target="/db")
DEVICE = Mount(
    source="device",
    target="/db",
    volume_driver=Driver(name="local", options={"o": "bind", "device": "/srv/db"}),
)
STACK = {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}


@pytest.fixture
def start(monkeypatch):
    def start(mount=BIND, labels=STACK, options=""):
        changed = stages.changed

        def binding(spec, options):
            spec = changed(spec, options)
            others = (other for other in spec.task.container.mounts if other != mount)
            return with_container(replace(spec, labels=dict(labels)), mounts=(*others, mount))

        monkeypatch.setattr(stages, "changed", binding)
        stage = stages.Stage()
        play(stage, "node n1 n2 n3", f"create db image=a:1 {options}")
        assert nodes(stage)[0] == "n1"
        return stage

    return start


def nodes(stage):
    return [task.node_id for task in running(stage) if stage.view.is_ready(task.node_id)]


@pytest.mark.parametrize("mount", [BIND, DEVICE])
@pytest.mark.parametrize("options", ["", "update.order=start-first", "volume=data"])
@pytest.mark.parametrize(
    ("away", "back"), [("availability n1 drain", "availability n1 active"), ("down n1", "up n1")]
)
def test_a_single_replica_waits_for_its_node(start, mount, options, away, back):
    stage = start(mount, options=options)
    play(stage, away)
    assert nodes(stage) == []
    assert all(volume.node_id in ("", "n1") and not volume.move for volume in stage.view.all(Volume))
    play(stage, back)
    assert nodes(stage) == ["n1"]


def test_the_node_is_remembered_without_tasks_and_named_in_the_reason(start):
    stage = start()
    play(stage, "update db replicas=0", "availability n1 drain")
    assert not list(stage.view.tasks())
    play(stage, "update db replicas=1")
    (task,) = stage.view.tasks()
    assert "n1, which has /srv/db: drained" in task.status.err
    assert "{shared_binds: true}" in wording.advice(task.status.reason)


@pytest.mark.parametrize(
    ("changes", "left"),
    [
        ({"labels": {}}, 1),
        ({"labels": {**STACK, SHARED_LABEL: "true"}}, 1),
        ({"mount": replace(BIND, read_only=True)}, 1),
        ({"mount": replace(BIND, source="/var/run/docker")}, 1),
        ({"options": "replicas=2"}, 2),
    ],
)
def test_other_services_move(start, changes, left):
    stage = start(**changes)
    play(stage, "availability n1 drain")
    assert len(nodes(stage)) == left and "n1" not in nodes(stage)


def test_declaring_the_path_shared_frees_a_waiting_task(start):
    labels = dict(STACK)
    stage = start(labels=labels)
    play(stage, "down n1")
    labels[SHARED_LABEL] = "true"
    play(stage, "update db")
    assert nodes(stage) == ["n2"]


def test_a_constraint_moves_the_service_for_good(start):
    stage = start()
    play(stage, "down n1", "update db constraint=node.id==n3")
    assert nodes(stage) == ["n3"]
    play(stage, "up n1", "update db constraint=node.id!=n2", "availability n3 drain")
    assert nodes(stage) == []


def test_a_one_off_command_runs_on_its_services_node(start):
    stage = start()
    job = one_off(stage.view.service_named("db").spec, "run", ["migrate"])
    stage._change(lambda tx: create_service(tx, job))
    stage.tick(5)
    assert [task.node_id for task in stage.view.tasks()] == ["n1", "n1"]


def report(stage, mount, **found):
    (task,) = running(stage)
    content = replace(place_of(mount), has_content=True, **found)
    task = replace(task, status=replace(task.status, contents=(content,)))
    stage._change(lambda tx: record_contents(tx, task))


DATABASE = {"database": DatabaseFiles(engine="postgresql", version="16"), "is_on_own_disk": True}


@pytest.mark.parametrize("mount", [BIND, DEVICE])
@pytest.mark.parametrize(
    ("away", "back"), [("availability n1 drain", "availability n1 active"), ("down n1", "up n1")]
)
def test_a_swarm_service_waits_for_the_disk_with_its_database(start, mount, away, back):
    stage = start(mount, labels={})
    report(stage, mount, **DATABASE)
    play(stage, away)
    assert nodes(stage) == []
    play(stage, "update db replicas=0", "update db replicas=1")
    assert nodes(stage) == []
    play(stage, back)
    assert nodes(stage) == ["n1"]


@pytest.mark.parametrize(
    ("labels", "found"),
    [({}, {"is_on_own_disk": False}), ({}, {"database": None}), ({SHARED_LABEL: "true"}, {})],
)
def test_a_swarm_service_leaves_shared_storage_and_other_files(start, labels, found):
    stage = start(labels=labels)
    report(stage, BIND, **DATABASE | found)
    play(stage, "down n1")
    assert nodes(stage) == ["n2"]
