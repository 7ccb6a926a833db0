"""A removed volume's data never serves a new volume of its name, and the removal never takes the new data."""

from unittest.mock import AsyncMock

import pytest

from manager.data.restore_points.remover import VolumeRemover, _record_done
from manager.stacks.removal import remove
from node_agent.interfaces import Paths
from node_agent.task_storage.storage import Storage
from node_agent.volumes.copies import RECEIVED, mark_generation
from node_agent.volumes.store import LocalVolume
from pyswarm.api.node_commands import GiveUpVolume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict
from pyswarm.objects import Generation, Node, TaskState
from pyswarm.status.codes import Code
from tests.golden.stage import Stage

BEFORE, REMOVED_AT, AFTER = 100.0, 200.0, 300.0


def test_a_new_volume_waits_until_the_node_has_given_up_the_old_data():
    stage = Stage("node n1", "volume data", "bind data n1")
    stage._change(lambda tx: remove(tx, "volume", "data", force=True))
    stage.do("create db image=a:1 volume=data")
    (task,) = stage.view.tasks()
    assert (task.node_id, task.status.reason.code) == ("", Code.WAITING_FOR_VOLUME_REMOVAL)
    stage._change(
        lambda tx: _record_done(tx, "n1", [(each, None) for each in tx.view.node("n1").removed_volumes])
    )
    stage.do("tick 0.001s")
    assert [task.status.state for task in stage.view.tasks()] == [TaskState.RUNNING]


@pytest.mark.parametrize(
    ("marked_as", "created", "just_loaded", "is_kept"),
    [
        ("removed", AFTER, False, True),
        ("new", BEFORE, False, False),
        (None, BEFORE, False, True),
        (None, AFTER, False, False),
        (None, BEFORE, True, False),
    ],
)
def test_a_node_gives_up_only_the_removed_volume(tmp_path, marked_as, created, just_loaded, is_kept):
    storage = Storage(Paths(state=tmp_path, run=tmp_path / "run"), Node(id="n1"))
    storage.uses.create(LocalVolume(name="data", created=created))
    directory = tmp_path / "volumes/data"
    (directory / "_data/ledger").write_text("rows")
    if marked_as:
        mark_generation(directory, Generation(id="first", volume_id=marked_as))
    if just_loaded:
        (directory / RECEIVED).write_text("loaded")
    for _ in range(2):  # a new leader repeats the request
        storage.uses.give_up(
            GiveUpVolume(name="data", volume_id="removed", removed_at=0, sent_at=0), REMOVED_AT
        )
    assert directory.exists() != is_kept
    assert [kept.labels[KEPT_OF] for kept in storage.uses.kept.list()] == (["data"] if is_kept else [])


async def test_a_purge_waits_until_the_node_has_made_the_restore_point(monkeypatch):
    stage = Stage("node n1", "volume data", "bind data n1")
    stage._change(lambda tx: remove(tx, "volume", "data", force=True))
    (point,) = stage.view.volumes()
    stage._change(lambda tx: remove(tx, "volume", point.id, force=True, for_good=True))
    controller = AsyncMock(read=AsyncMock(side_effect=lambda read: read(stage.view)))
    controller.submit.side_effect = stage._change
    answers = [Conflict("an old task still runs"), None, None]
    monkeypatch.setattr(VolumeRemover, "_ask", AsyncMock(side_effect=answers))
    for remaining in (2, 0):
        await VolumeRemover(controller, None, None).finish()
        assert len(stage.view.node("n1").removed_volumes) == remaining
