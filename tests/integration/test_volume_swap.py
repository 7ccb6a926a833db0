"""How a received copy replaces the data that its node already had under the volume's name."""

import asyncio
import tracemalloc
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.interfaces import VolumeDataMissing
from node_agent.volumes.copies import VolumeCopies
from node_agent.volumes.freeze import FreezeHooks, Pause, VolumeFreezer
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.errors import Conflict, Invalid, NotFound, Unavailable
from pyswarm.objects import Generation, Task, Volume
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import VolumeSpec
from tests.integration.volume_worker import Worker
from tests.volume_moves import volume_moves

pytestmark = pytest.mark.root


class Host:
    """The volumes of one machine, without real tasks."""

    def __init__(self, root: Path) -> None:
        self.root = root
        root.mkdir()
        self.moves = volume_moves(root)
        self.copies = VolumeCopies(root, SystemClock())

    def file(self, name: str = "data") -> Path:
        return self.root / name / "_data" / "who"

    def write(self, text: str) -> None:
        """Write to the volume, as a task that mounts it would."""
        VolumeStore(self.root).create(LocalVolume(name="data"))
        self.copies.record_acquired(["data"], Task(id="t"))
        self.file().write_text(text)

    def volumes(self) -> list[str]:
        return [volume.name for volume in VolumeStore(self.root).list()]


async def _copied(
    source: Host, target: Host, number: str, since: str = "", at: float = 1.0, generation=None
) -> str:
    async def pieces() -> AsyncIterator[tuple[str, bytes]]:
        async for piece in source.moves.send("data", number, since):
            yield piece

    await target.moves.receive("data", number, since, pieces(), blocks=True)
    theirs = await target.moves.digest("data", arriving=True, links=False)
    assert theirs == await source.moves.digest("data", of=number)
    return await target.moves.settle("data", {}, at, generation)


async def test_a_replica_replaces_only_another_replica(tmp_path: Path) -> None:
    home, other = Host(tmp_path / "home"), Host(tmp_path / "other")
    home.write("first")
    assert await _copied(home, other, "1") == ""
    home.write("second, longer")
    with other.file().open() as previous:
        assert await _copied(home, other, "2", "1") == ""
        assert previous.read() == "first", "an incoming pass changes no file of the previous replica"
    assert other.file().read_text() == "second, longer"
    assert other.volumes() == ["data"]

    other.write("written here while the home was away")
    home.write("third")
    with pytest.raises(Conflict, match="did not arrive on this node"):
        await _copied(home, other, "3", "2")
    kept = await _copied(home, other, "4")
    assert other.file().read_text() == "third"
    assert other.file(kept).read_text() == "written here while the home was away"
    assert other.volumes() == ["data", kept]


FIRST = Generation(id="first", epoch=1)
NEXT = Generation(id="next", epoch=2, parent="first")


@pytest.mark.parametrize(
    ("incoming", "is_kept"),
    [
        pytest.param(FIRST, False, id="later writes"),
        pytest.param(replace(NEXT, parent_at=5.0), False, id="failover to this state"),
        pytest.param(replace(NEXT, parent_at=4.0), True, id="failover to an older state"),
        pytest.param(NEXT, True, id="replaced data"),
        pytest.param(Generation(id="other", epoch=1), True, id="another volume of this name"),
        pytest.param(replace(FIRST, epoch=0), True, id="from a former home"),
    ],
)
async def test_a_replica_is_overwritten_only_by_its_continuation(incoming, is_kept, tmp_path):
    home, other = Host(tmp_path / "home"), Host(tmp_path / "other")
    home.write("old")
    await _copied(home, other, "1", at=5.0, generation=FIRST)
    home.write("incoming")
    other.moves.keep_replica("data", unless_marked=True)
    kept = await _copied(home, other, "2", at=6.0, generation=incoming)
    assert other.file().read_text() == "incoming"
    assert (kept and other.file(kept).read_text()) == ("old" if is_kept else "")
    assert await _copied(home, other, "3", "2", at=7.0, generation=incoming) == ""


async def test_a_home_node_serves_neither_nothing_nor_a_replica_in_place_of_the_data(tmp_path):
    home, other = Host(tmp_path / "home"), Host(tmp_path / "other")
    record = Volume(id="v", spec=VolumeSpec(name="data"), node_id="n", stored_on="n", generation=FIRST)
    other.copies.require_data(replace(record, stored_on=""))
    with pytest.raises(VolumeDataMissing):
        other.copies.require_data(record)
    home.write("rows")
    await _copied(home, other, "1", generation=FIRST)
    with pytest.raises(VolumeDataMissing):
        other.copies.require_data(record)

    failed_over = replace(record, generation=replace(NEXT, origin="failover"))
    other.copies.require_data(failed_over)
    other.copies.record_home(failed_over)
    (row,) = await other.copies.rows(["data"])
    assert (row["Generation"]["id"], row["CopiedAt"]) == ("next", "")


async def test_a_replica_that_is_marked_as_the_last_copy_is_kept_once(tmp_path: Path) -> None:
    lost, restored, other = (Host(tmp_path / name) for name in ("lost", "restored", "other"))
    lost.write("newer than the backup")
    await _copied(lost, other, "1")
    restored.write("the backup")
    other.moves.keep_replica("data")
    kept = await _copied(restored, other, "2")
    assert other.file().read_text() == "the backup"
    assert other.file(kept).read_text() == "newer than the backup"
    assert await _copied(restored, other, "3", "2") == ""


@pytest.mark.parametrize(("written", "step"), [(False, "remove_tree"), (True, "VolumeMoves._keep_as_volume")])
async def test_an_interrupted_swap_is_not_undone_by_the_next(
    written: bool, step: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home, other = Host(tmp_path / "home"), Host(tmp_path / "other")
    home.write("old")
    await _copied(home, other, "1")
    if written:
        other.write("its own")
    home.write("new")

    def breaks(*arguments: object) -> None:
        raise OSError("broken off")

    with monkeypatch.context() as patch:
        patch.setattr(f"node_agent.volumes.moves.{step}", breaks)
        with pytest.raises(OSError, match="broken off"):
            await _copied(home, other, "2", at=0.0)
    kept = await other.moves.settle("data", {})
    assert other.file().read_text() == "new"
    assert (kept and other.file(kept).read_text()) == ("its own" if written else "")


def test_a_directory_being_removed_is_not_listed_as_a_volume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = VolumeStore(tmp_path)
    store.create(LocalVolume(name="data"))
    left: list[list[str]] = []

    def look(*command: str) -> None:
        left.append([volume.name for volume in store.list()])

    monkeypatch.setattr("node_agent.volumes.store._delete", look)
    store.remove("data")
    assert left[-1] == []
    assert not store.data("data").exists(), "a new volume can reuse the name"


def test_memory_use_does_not_grow_with_the_number_of_files(tmp_path: Path) -> None:
    """This holds even if they are all in one directory."""
    store = VolumeStore(tmp_path)

    def measure_peak(files: int) -> int:
        store.create(LocalVolume(name="data"))
        for number in range(files):
            (store.data("data") / str(number)).touch()
        tracemalloc.start()
        try:
            assert not store.needs_filling("data")
            assert store.size("data") == 0
            store.remove("data")
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert measure_peak(20_000) - measure_peak(1) < 100_000


async def test_every_container_that_uses_the_volume_is_frozen(tmp_path: Path) -> None:
    users: Sequence[str] = ("gone", "a", "b")
    worker = Worker()
    freezer = VolumeFreezer(tmp_path / "still", lambda name: users, worker)
    async with freezer.hold({"data": FreezeHooks(before=["lock"], after=["unlock"])}):
        worker.calls.append("now")
        copy = next((tmp_path / "still").iterdir()).read_text()
    steps = ["lock in a", "freeze a", "freeze b", "now", "let go a", "let go b", "unlock in a"]
    assert worker.calls == steps
    assert not list((tmp_path / "still").iterdir())

    worker.calls.clear()
    with pytest.raises(Invalid, match="before exited 1"):
        async with freezer.hold({"data": FreezeHooks(before=["false"], after=["unlock"])}):
            raise AssertionError("the block ran although the before hook failed")
    assert worker.calls == ["false in a", "unlock in a"]

    (tmp_path / "still" / "data.json").write_text(copy)  # the agent died during the freeze
    worker.calls.clear()
    await freezer.recover()
    assert worker.calls == ["thaw a", "thaw b"]
    assert not list((tmp_path / "still").iterdir())


async def test_containers_are_frozen_in_one_order(tmp_path: Path) -> None:
    """Otherwise two overlapping snapshots could each wait for a container that the other has frozen."""
    users, worker = ["b", "a"], Worker()
    with pytest.raises(Conflict, match="during the snapshot"):
        async with VolumeFreezer(tmp_path, lambda name: users, worker).hold({"data": FreezeHooks()}):
            users += "hgfedc"
    assert worker.calls[:8] == [f"freeze {task}" for task in "abcdefgh"]


async def test_a_container_that_cannot_resume_keeps_no_other_frozen(tmp_path: Path) -> None:
    class Failing(Worker):
        async def freeze(self, task_id: str, frozen: bool) -> None:
            if (task_id, frozen) == ("a", False):
                raise Unavailable("task a cannot be resumed")
            await super().freeze(task_id, frozen)

    worker = Failing()
    with pytest.raises(Unavailable, match="cannot be resumed"):
        async with VolumeFreezer(tmp_path, lambda name: ["a", "b"], worker).hold({"data": FreezeHooks()}):
            pass
    assert worker.calls == ["freeze a", "freeze b", "let go b"]


async def test_frozen_containers_resume_when_the_copy_is_cancelled(tmp_path: Path) -> None:
    class Interrupted(Worker):
        async def freeze(self, task_id: str, frozen: bool) -> None:
            await super().freeze(task_id, frozen)
            if frozen:
                raise asyncio.CancelledError

    worker = Interrupted()
    with pytest.raises(asyncio.CancelledError):
        async with VolumeFreezer(tmp_path / "still", lambda name: ["a"], worker).hold(
            {"data": FreezeHooks()}
        ):
            raise AssertionError("the block ran although the freeze was interrupted")
    assert worker.calls == ["freeze a", "let go a"]


async def test_data_from_a_failed_pass_never_replaces_the_volume(tmp_path: Path) -> None:
    """The node has since become the volume's home node, and is then asked to keep its data as a replica."""
    home, other = Host(tmp_path / "home"), Host(tmp_path / "other")
    home.write("first")
    await _copied(home, other, "1")

    async def broken() -> AsyncIterator[tuple[str, bytes]]:
        raise NotFound("the disk is full")
        yield "", b""

    with pytest.raises(NotFound):
        await other.moves.receive("data", "2", "1", broken(), blocks=True)
    other.file().unlink()
    other.write("written here")
    assert await other.moves.settle("data", {}, 2.0) == ""
    assert other.file().read_text() == "written here"


def test_the_old_task_is_the_writer_again_after_a_failed_update(tmp_path: Path) -> None:
    host = Host(tmp_path / "n1")
    host.write("old")
    for attempt in ("bad", "retry"):
        host.copies.record_acquired(["data"], Task(id=attempt))
    host.copies.record_released(["data"], "retry")
    host.copies.record_released(["data"], "bad")
    assert host.copies.writer("data").task_id == "t"
    host.copies.record_acquired(["data"], Task(id="new"))
    host.copies.record_released(["data"], "t")
    assert host.copies.writer("data").task_id == "new"


@pytest.mark.parametrize(("users", "time"), [(["redis"], 5.0), (["app", "redis"], None)])
async def test_a_save_precedes_the_freeze_and_dates_its_own_snapshot(tmp_path: Path, users, time) -> None:
    class Saving(Worker):
        async def flush(self, task_id: str) -> float:
            assert not self.calls
            return 5.0

    moves = volume_moves(tmp_path, freezer=VolumeFreezer(tmp_path, lambda name: users, Saving()))
    async with moves.hold({"data": FreezeHooks()}, Pause())() as saved_at:
        assert saved_at == time


@pytest.mark.parametrize(("before", "unsaved"), [([], ["Redis did not save"]), (["save"], [])])
async def test_a_failed_save_is_reported_unless_a_hook_stands_in(tmp_path: Path, before, unsaved) -> None:
    class Failing(Worker):
        async def flush(self, task_id: str) -> None:
            raise Invalid("Redis did not save")

    freezer, pause = VolumeFreezer(tmp_path, lambda name: ["redis"], Failing()), Pause()
    async with freezer.hold({"data": FreezeHooks(before=before)}, pause):
        pass
    assert pause.unsaved == unsaved
