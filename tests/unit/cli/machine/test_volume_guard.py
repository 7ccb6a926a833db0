"""No node leaves, or is removed, with the only copy of a volume that a service needs."""

import io
from dataclasses import replace

import pytest

from cli.machine import volume_guard
from cli.output.status_line import StatusLine
from manager.nodes.changes import volumes_held_by
from manager.stacks.removal import remove
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Node, Volume, VolumeMove, VolumeOwner
from pyswarm.operations import draining
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.volumes.data_loss import drain_notices
from pyswarm.rules.volumes.held_volumes import move_progress
from pyswarm.specs import VolumeSpec
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager
from tests.unit.manager.data.staged_volumes import DATABASE, REPLICATED, home

MID_DRAIN = (*DATABASE, "freeze", "availability n1 drain")
PINNED = ("node n1", "create db image=a:1 volume=data constraint=node.id==n1", "node n2")
STUCK = (*PINNED, "availability n1 drain")
MANAGER = {"manager": True, "force": True}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    for name in ("POLL_INTERVAL", "FIRST_ANSWER_TIMEOUT", "NEXT_ANSWER_TIMEOUT"):
        monkeypatch.setattr(volume_guard, name, 0)
    monkeypatch.setattr(draining, "POLL_INTERVAL", 0)
    monkeypatch.setattr(draining, "ROUTES_TIMEOUT", 0)  # these nodes have no agents to confirm their routes


async def check(ask, out=None, **flags):
    flags = {"manager": False, "force": False, "abandon": False, "purge": False, **flags}
    return await volume_guard.check_volumes(ask, StatusLine(out or io.StringIO(), SystemClock()), **flags)


def leader(stage, *steps, node="n1"):
    """Answer from the stage. Each answer after the first follows one of `steps`; asking more often fails."""
    remaining = [lambda: None, *steps]

    async def ask():
        remaining.pop(0)()
        return volumes_held_by(stage.view, node)

    return ask


@pytest.mark.parametrize("flags", [{}, MANAGER])
async def test_leave_waits_until_the_volume_has_moved(flags):
    stage, out = Stage(*MID_DRAIN), io.StringIO()
    assert await check(leader(stage, lambda: (stage.do("thaw"), stage.tick(60))), out, **flags) == []
    assert home(stage) == "n2"
    assert "Moving volume data to n2: copying" in out.getvalue()


@pytest.mark.parametrize("lines", [DATABASE, REPLICATED])
async def test_leave_refuses_if_the_move_fails(lines):
    stage = Stage(*lines, "down n3", "freeze", "availability n1 drain")
    volume = stage.view.by_name(Volume, "data")

    def fail():
        stage._put(replace(volume, move=replace(volume.move, error="disk full")))
        stage.tick(1)

    with pytest.raises(Conflict, match=r"its move failed: .*disk full; its tasks still run on n1"):
        await check(leader(stage, fail))


async def test_leave_refuses_if_the_managers_vanish_during_a_move():
    def vanish():
        raise Unavailable("no leader")

    with pytest.raises(Conflict, match="has not left"):
        await check(leader(Stage(*MID_DRAIN), vanish))


@pytest.mark.parametrize(
    ("lines", "flags", "remedy"),
    [
        (DATABASE, {}, "drain --wait n1.*use `--force`"),
        ((*DATABASE, "scale db 0"), {}, "drain --wait n1"),
        ((*REPLICATED, "down n2"), {}, "drain --wait n1"),
        (STUCK, {}, "volume move data NODE"),
        (STUCK, MANAGER, "--abandon-volumes"),
    ],
)
async def test_leave_refuses_with_the_only_copy(lines, flags, remedy):
    with pytest.raises(Conflict, match=f"n1 has the only copy of volume data, needed by db\n.*{remedy}"):
        await check(leader(Stage(*lines)), **flags)


async def test_the_last_replica_of_a_lost_volume_is_protected_too():
    stage = Stage(*REPLICATED)
    assert await check(leader(stage, node="n2")) == []
    stage.do("down n1")
    with pytest.raises(Conflict, match="n2 has the last replica of volume data"):
        await check(leader(stage, node="n2"))


@pytest.mark.parametrize(
    ("lines", "flags", "warning"),
    [
        (DATABASE, {"force": True}, "only copy"),
        (MID_DRAIN, {"force": True}, "its move is not complete"),
        (DATABASE, MANAGER, "only copy"),
        (MID_DRAIN, {**MANAGER, "abandon": True}, "only copy"),
        ((*DATABASE[:2], "availability n1 drain"), MANAGER, "only copy"),
        (REPLICATED, {}, "n2 has an older replica"),
    ],
)
async def test_leave_goes_ahead_with_a_warning(lines, flags, warning):
    assert warning in (await check(leader(Stage(*lines)), **flags))[0]


async def test_a_node_that_gets_no_answer_leaves_with_a_warning():
    error = Unavailable("no leader")

    async def ask():
        raise error

    (warning,) = await check(ask)
    assert str(error) in warning and "keep this machine's disk" in warning


async def test_an_unused_volume_holds_nothing_up():
    assert await check(leader(Stage(*DATABASE, "remove db"))) == []


def test_the_manager_removes_a_node_with_the_only_copy_only_by_force():
    stage = Stage(*DATABASE, "down n1")
    with pytest.raises(Conflict, match=r"only copy of volume data, needed by db\n.*--force"):
        stage._change(lambda tx: remove(tx, "node", "n1", force=False))
    stage = Stage(*REPLICATED, "down n1")
    stage._change(lambda tx: remove(tx, "node", "n1", force=False))
    assert stage.view.node("n1") is None


def test_a_drain_names_an_anonymous_volume_by_service_and_path():
    view = Stage(*DATABASE).view
    owner = VolumeOwner(service="db", replica="1", path="/wal")
    spec, move = VolumeSpec(name="f" * 64), VolumeMove(to="n2", group="g")
    volume = Volume(id="v", spec=spec, node_id="n1", move=move, owner=owner)
    notices = drain_notices(view.node("n1"), list(view.nodes()), [volume], list(view.services()), [])
    assert notices == ["db moves to n2, with the anonymous volume of db at /wal (ffffffffffff)"]


def test_wait_reports_a_drain_that_cannot_complete(tmp_path):
    with CliManager(tmp_path, objects=list(Stage(*STUCK).view.objects())) as manager:
        assert "only copy of volume data" in manager("node", "update", "--wait", "n1", code=1).stderr
        refused = manager("node", "update", "--wait", "--availability", "pause", "n2", code=None)
        assert refused.exit_code and "--wait waits for a drain" in refused.stderr
        assert manager.objects(lambda view: view.get(Node, "n2")).spec.availability == "active"
        manager("node", "update", "--wait", "--availability", "drain", "n2")


def test_a_drains_progress_gives_a_target_only_for_the_volume_that_it_names():
    held = volumes_held_by(Stage(*MID_DRAIN).view, "n1")
    (data,) = held.volumes
    both = replace(held, volumes=(data, replace(data, name="logs", move_to="n3")))
    assert move_progress(both).startswith("Moving volume data to n2, and 1 more: ")
