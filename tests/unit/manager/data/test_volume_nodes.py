"""Volumes survive what happens to their nodes: drains, forced removal, and leaving and joining again."""

from dataclasses import replace

import pytest

from manager import query
from manager.stacks.removal import remove
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeDescription, NodeState, NodeStatus, TaskState, Volume, VolumeMove
from pyswarm.rules.volumes.data_loss import drain_notices, removal_warnings, second_writer_warning
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error
from pyswarm.status.wording import advice
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import DATABASE, REPLICATED, home


def running_on(stage: Stage) -> list[str]:
    tasks = (t for t in stage.view.tasks() if t.status.state == t.desired_state == TaskState.RUNNING)
    return [task.node_id for task in tasks]


def waiting(stage: Stage):
    return next(task_error(t.status) for t in stage.view.tasks() if t.status.state == TaskState.PENDING)


def join_again(stage: Stage, **description) -> None:
    resources = next(stage.view.nodes()).description.resources
    described = NodeDescription(hostname="n1", resources=resources, **description)
    stage._put(Node(id="new", description=described, status=NodeStatus(state=NodeState.READY)))
    stage.tick(60)


def remove_node(stage: Stage, ref: str) -> None:
    stage._change(lambda tx: remove(tx, "node", ref, force=True))


@pytest.mark.parametrize("phase", ["copying", "stopping", "finishing"])
def test_a_volume_does_not_stay_on_a_target_that_is_drained_too(phase):
    stage = Stage(*DATABASE, "freeze", "availability n1 drain")
    volume = stage.view.by_name(Volume, "data")
    assert volume.move.to == "n2"
    stage._put(replace(volume, move=replace(volume.move, phase=phase)))
    stage.do("availability n2 drain")
    if phase == "copying":
        assert stage.view.by_name(Volume, "data").move.to == "n3"
        assert running_on(stage) == ["n1"]
    stage.do("thaw")
    stage.tick(60)
    assert (home(stage), running_on(stage)) == ("n3", ["n3"])


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        (["create db image=once:1 volume=data mode=job restart.condition=none"], "data"),
        (["create db image=a:1 volume=data", "scale db 0"], "data"),
        (["create db image=a:1 volume=data volumes_per_slot=true", "scale db 0"], "data.1"),
    ],
)
def test_a_drain_takes_idle_volumes_where_their_service_may_run(lines, name):
    first, *rest = lines
    stage = Stage(
        "node n1", f"{first} constraint=node.id!=n2", *rest, "node n2", "tick 60", "availability n1 drain"
    )
    view = stage.view
    assert home(stage, name) == "n1"
    (notice,) = drain_notices(
        view.node("n1"), list(view.nodes()), list(view.volumes()), list(view.services()), []
    )
    assert f"volume {name} stays on n1" in notice
    stage.do("node n3")
    assert home(stage, name) == "n3"


def test_a_drain_names_all_services_that_move_with_a_volume():
    view = Stage("node n1", "create a image=a:1 volume=data", "create b image=a:1 volume=data").view
    moving = replace(view.by_name(Volume, "data"), move=VolumeMove(to="n2", group="g"))
    (notice,) = drain_notices(view.node("n1"), list(view.nodes()), [moving], list(view.services()), [])
    assert notice.startswith("a, b move to") and notice.endswith("with their volume data")


@pytest.mark.parametrize(("lines", "left"), [((), 600), (("down n1", "tick 4m"), 360)])
def test_failover_waits_for_the_fence_of_a_node_removed_by_force(lines, left):
    stage = Stage(*REPLICATED, *lines)
    remove_node(stage, "n1")
    stage.tick(left - 1)
    assert running_on(stage) == []
    stage.tick(30)
    assert running_on(stage) == ["n2"]


def test_removing_a_node_warns_of_lost_data_and_its_name_is_remembered():
    stage = Stage(*DATABASE, "down n1")
    stage._node("n1", lambda node: replace(node, description=replace(node.description, hostname="w1")))
    view = stage.view
    (warning,) = removal_warnings(
        view.node("n1"), list(view.nodes()), list(view.volumes()), list(view.services())
    )
    assert "only copy of volume data" in warning
    assert "db stays down" in warning and "stop with `pyswarm leave`" in warning
    remove_node(stage, "w1")
    stage.tick(60)
    assert waiting(stage).argument("node") == "w1"


@pytest.mark.parametrize("removed", [False, True])
def test_a_machine_that_joins_again_gets_its_volume_back(removed):
    stage = Stage(*DATABASE, "down n1")
    if removed:
        remove_node(stage, "n1")
    join_again(stage, inherited_volumes={"data": "n1"})
    assert (home(stage), running_on(stage)) == ("new", ["new"])


@pytest.mark.parametrize("removed", [False, True])
def test_an_older_member_cannot_claim_the_volume_of_a_node_that_goes_down(removed):
    stage = Stage(*DATABASE, "tick 11m", "down n1")
    if removed:
        remove_node(stage, "n1")
    claim = {"inherited_volumes": {"data": "n1"}}
    stage._node("n2", lambda node: replace(node, description=replace(node.description, **claim)))
    stage.tick(60)
    assert (home(stage), running_on(stage)) == ("n1", [])


@pytest.mark.parametrize(("lines", "expected"), [((), "n1"), (("down n1", "tick 11m"), "n2")])
def test_a_machine_cannot_claim_a_volume_that_is_in_use_elsewhere(lines, expected):
    stage = Stage(*REPLICATED, *lines)
    join_again(stage, inherited_volumes={"data": "n1"})
    assert home(stage) == expected


def test_data_on_an_unrecognised_machine_is_offered_but_not_used():
    stage = Stage(*DATABASE, "down n1")
    join_again(stage, volumes=("data",))
    assert running_on(stage) == []
    assert "`pyswarm volume update --node n1 --accept home-may-still-write data`" in advice(waiting(stage))


def test_a_duplicate_name_means_the_live_node_except_for_removal():
    stage = Stage(*DATABASE)
    stage._node("n2", lambda node: replace(node, description=replace(node.description, hostname="w")))
    stage._node("n3", lambda node: replace(node, description=replace(node.description, hostname="w")))
    with pytest.raises(Conflict, match="ambiguous"):
        remove_node(stage, "w")
    stage.do("down n2")
    assert query.find(stage.view, "node", "w").id == "n3"
    remove_node(stage, "w")
    assert [node.id for node in stage.view.nodes()] == ["n1", "n3"]


def test_taking_a_volume_from_an_unreachable_node_warns_of_a_second_writer():
    stage = Stage(*DATABASE)

    def warning():
        return second_writer_warning(stage.view.by_name(Volume, "data"), stage.view.nodes())

    assert not warning()
    stage.do("down n1")
    assert "n1 is unreachable" in warning()
    remove_node(stage, "n1")
    assert "n1 is unreachable" in warning()


def test_a_move_cannot_be_cut_short_by_naming_its_target():
    """That would look like a finished move, and the source would give up the only complete data."""
    stage = Stage(*DATABASE, "freeze", "availability n1 drain")
    with pytest.raises(Conflict, match="already moving"):
        stage.do("bind data n2")


def test_a_move_outlasts_an_outage_of_a_minute_but_not_of_three():
    stage = Stage(*DATABASE, "freeze", "availability n1 drain", "down n2", "tick 90")
    assert stage.view.by_name(Volume, "data").move.to == "n2"
    stage.tick(90)
    assert stage.view.by_name(Volume, "data").move.to == "n3"


@pytest.mark.parametrize("name", ["settings", "data"])
@pytest.mark.parametrize("phase", ["copying", "finishing"])
def test_an_operation_on_any_volume_outranks_placement_reasons(name, phase):
    stage = Stage("node n1", "create db image=a:1 volume=settings+data", "availability n1 pause", "fail db.1")
    stage.tick(10)
    assert waiting(stage).code == Code.WAITING_FOR_VOLUME_NODE
    stage.do("freeze")
    volume = stage.view.by_name(Volume, name)
    stage._put(replace(volume, move=VolumeMove(to="n1", group=volume.id, phase=phase, snapshot="latest")))
    stage.tick(10)
    assert (waiting(stage).code, waiting(stage).argument("volume")) == (Code.WAITING_FOR_VOLUME_RESTORE, name)
