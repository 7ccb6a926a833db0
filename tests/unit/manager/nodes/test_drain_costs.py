"""What a node's drain or removal costs is announced first, and its images are copied."""

from collections import defaultdict
from dataclasses import replace

import pytest

from pyswarm.api import MachineStats
from pyswarm.api.node_commands import EnsureImage, LocateImages
from pyswarm.errors import Unavailable
from pyswarm.objects import ManagerStatus
from pyswarm.operations import draining
from pyswarm.rules.tasks.states import running
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager
from tests.unit.leader_parts import part
from tests.unit.manager.data.staged_volumes import DATABASE
from tests.unit.staged_risks import risks_of

APP, BASE = f"app:1@sha256:{'a' * 64}", f"base:1@sha256:{'b' * 64}"
IDLE_APP = ("node n1 n2", f"create app image={APP} replicas=0")
DRAIN = ("node", "update", "--availability", "drain", "n1")


def drain_risks(stage):
    node = stage.view.node("n1")
    drained = replace(node, spec=replace(node.spec, availability="drain"))
    return [risk.text for risk in risks_of(stage.view.objects(), lambda tx: tx.put(drained))]


def test_an_ordinary_drain_has_no_risk():
    assert (
        drain_risks(Stage(*DATABASE, "create web image=a:1 replicas=4", "create log image=a:1 mode=global"))
        == []
    )


def test_replicas_compete_for_the_room_that_is_left():
    (risk,) = drain_risks(Stage("node n1 cpus=4", "create web image=a:1 replicas=3 cpus=1", "node n2 cpus=2"))
    assert risk.startswith("web loses 1 of its 3 replicas while n1 is drained: no suitable node")


def test_a_constraint_strands_all_services_of_a_volume():
    pinned = "create dump image=a:1 volume=data constraint=node.id==n1"
    db, dump = sorted(drain_risks(Stage(*DATABASE, pinned)))
    assert "share its volumes" in db
    assert "node.id" in dump


@pytest.mark.parametrize(
    ("managers", "down", "asks"), [(1, 0, False), (3, 0, False), (3, 1, True), (5, 1, False)]
)
def test_the_quorum_is_at_risk_if_it_needs_the_node(managers, down, asks):
    stage = Stage("node n1 n2 n3 n4 n5")
    for number in range(1, managers + 1):
        reachability = "unreachable" if number > managers - down else "reachable"
        status = ManagerStatus(raft_id=str(number), reachability=reachability)
        stage._put(replace(stage.view.node(f"n{number}"), manager_status=status))
    assert ["n3 cannot be reached" in risk for risk in drain_risks(stage)] == [True] * asks


@pytest.mark.parametrize(("size", "fits"), [(300, True), (301, False)])
def test_a_volume_needs_space_on_one_of_the_other_nodes(tmp_path, size, fits):
    view = Stage(*DATABASE).view
    with CliManager(tmp_path, objects=list(view.objects())) as manager:
        manager.played.answers["volume.measure"] = size
        for name, used in {"n1": 500, "n2": 900, "n3": 700}.items():
            manager.report_usage(view.node(name), MachineStats(disk=used, disk_size=1000))
        assert ("no node has space for volume data" not in manager(*DRAIN).stderr) == fits


def play_stores(manager, *, copies_fail=False):
    """Give n1 both images, and return all nodes' images. No registry answers."""
    stores = defaultdict(set, n1={APP, BASE})

    async def ask(node_id, request, seconds):
        if isinstance(request, LocateImages):
            present = stores[node_id] & set(request.references)
            return {"present": present, "local": present, "pulled": [], "by_users": stores[node_id] & {BASE}}
        if isinstance(request, EnsureImage) and not copies_fail:
            stores[node_id].add(request.reference)
            return {}
        return Unavailable("no answer")

    manager.parts.inventory.ask = ask
    return stores


@pytest.mark.parametrize(
    ("role", "copies_fail", "copied", "named"),
    [
        ("manager", False, {APP, BASE}, ""),
        ("worker", False, {APP}, "the image base:1"),
        ("manager", True, set(), "the images app:1, base:1"),
    ],
)
def test_a_drain_copies_images_or_names_them(tmp_path, monkeypatch, role, copies_fail, copied, named):
    monkeypatch.setattr(draining, "POLL_INTERVAL", 0.01)
    view = Stage(*IDLE_APP).view
    with CliManager(tmp_path, objects=list(view.objects())) as manager:
        manager.note(view.node("n1"), role=role)
        stores = play_stores(manager, copies_fail=copies_fail)
        with part(manager, manager.parts.image_keeper.run):
            shown = manager(*DRAIN, "--wait").stderr
    assert stores["n2"] == copied
    assert shown.partition("n1 still has the only copy of ")[2].strip() == named


@pytest.mark.parametrize(
    ("state", "warning"),
    [
        ("up", "n1 has the only copy of the images app:1, base:1"),
        ("down", "n1 may have the only copy of the image app:1"),
    ],
)
def test_a_removal_names_the_images_that_go_with_the_node(tmp_path, state, warning):
    with CliManager(tmp_path, objects=list(Stage(*IDLE_APP, f"{state} n1").view.objects())) as manager:
        play_stores(manager)
        assert warning in manager("node", "rm", "--force", "n1").stderr


def test_the_dependents_of_a_stranded_service_are_named():
    stage = Stage(
        "node n1",
        "create db image=a:1 constraint=node.id==n1",
        "create api image=a:1 depends=db:healthy",
        "create web image=a:1 depends=api:healthy",
        "node n2",
    )
    _, api, web = drain_risks(stage)
    assert api.startswith("api stops on n1") and api.endswith("without db")
    assert web.startswith("web stops on n1") and web.endswith("without api")


def running_on(stage, *services):
    return sorted(
        task.node_id for task in stage.view.tasks() if task.service_name in services and running(task)
    )


@pytest.mark.parametrize(
    "services",
    [
        ("create a image=a:1 volume=one memory=3", "create b image=a:1 volume=two memory=3"),
        ("create a image=a:1 replicas=2 volume=data volumes_per_slot=true",),
    ],
    ids=["reservations", "replicas"],
)
def test_volumes_that_move_at_the_same_time_count_each_other(services):
    stage = Stage("node n1 memory=8", *services, "node n2 n3 memory=4", "availability n1 drain", "tick 2m")
    assert running_on(stage, "a", "b") == ["n2", "n3"]


def test_a_volume_gets_another_target_if_the_first_fills_up_during_the_copy():
    stage = Stage(
        "node n1 n2 n3 memory=4",
        "create db image=a:1 volume=data memory=3",
        "freeze",
        "availability n1 drain",
        "create big image=a:1 memory=3 constraint=node.id==n2",
        "thaw",
        "tick 2m",
    )
    assert running_on(stage, "db") == ["n3"]
