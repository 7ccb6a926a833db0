"""A node's restore points give way to a full disk, the least valuable first, and only as far as needed."""

import json
import os
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from cli.machine.leaving import leave
from node_agent.migrations.steps import delete_unfinished_downloads, turn_trash_into_restore_points
from node_agent.volumes import kept as kept_module
from node_agent.volumes.copies import mark_generation
from node_agent.volumes.kept import GAVE_WAY, REPORT_TIME, RESTORE_TIME, KeptVolumes
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict
from pyswarm.host import durable
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import Generation
from pyswarm.rules.volumes.kept_data import cause_in

ROOMY, SHORT, NEARLY_FULL = 50, 10, 2


class Disk:
    """A disk of 100 bytes, on which each restore point takes `each`."""

    def __init__(self, root, each=0):
        self.store, self.free, self.time, self.users = VolumeStore(root), ROOMY, 1e9, {}
        clock = SimpleNamespace(now=lambda: self.time, monotonic=lambda: self.time)
        self.kept = KeptVolumes(
            root,
            clock,
            lambda: self.users,
            lambda _: (100, self.free - each * len(self.kept.names())),
        )

    def keep(self, name, cause="removed", age=3600, **fields):
        self.time += 100
        self.store.create(LocalVolume(name=name, created=self.time - age, **fields))
        (self.store.data(name) / "file").write_text(name)
        self.kept.keep(name, cause)
        return max(self.kept.list(), key=lambda kept: kept.kept_at).name

    def sweep(self, free):
        self.free = free
        self.kept.sweep()
        return [kept.labels[KEPT_OF] for kept in sorted(self.kept.list(), key=lambda kept: kept.kept_at)]


def test_a_restore_point_frees_the_name_and_keeps_the_data(tmp_path):
    disk = Disk(tmp_path)
    name = disk.keep("db", labels=stack_labels("shop"))
    (kept,) = disk.store.list()
    assert (kept.name, stack_of(kept), cause_in(kept.labels)) == (name, "shop", "removed")
    assert (disk.store.data(name) / "file").read_text() == "db"


def test_duplicates_and_crash_loops_give_way_before_the_oldest(tmp_path):
    disk = Disk(tmp_path, each=1)
    disk.keep("old"), disk.keep("newer"), disk.keep("crash", "discarded", age=1), disk.keep("moved", "moved")
    disk.keep("newest")
    assert disk.sweep(20) == ["old", "newer", "crash", "moved", "newest"]
    assert disk.sweep(19) == ["old", "newer", "crash", "newest"]
    assert not disk.kept.findings, "another node has that data"
    assert disk.sweep(18) == ["old", "newer", "newest"]
    assert disk.sweep(17) == ["newer", "newest"]
    assert disk.kept.findings == (GAVE_WAY,)
    disk.time += REPORT_TIME
    assert not disk.kept.findings


def test_the_last_undo_gives_way_only_to_a_nearly_full_disk(tmp_path):
    disk = Disk(tmp_path)
    disk.keep("db", "checkpoint"), disk.keep("a"), disk.keep("db", "replaced"), disk.keep("b")
    disk.time -= 99  # one command removes its volumes one after the other
    disk.keep("c")
    disk.keep("anonymous", "discarded")
    assert disk.sweep(SHORT) == ["db", "b", "c"]
    assert disk.sweep(NEARLY_FULL) == []
    assert list(tmp_path.iterdir()) == []


def test_the_source_of_a_restore_does_not_give_way_to_its_own_copy(tmp_path):
    disk = Disk(tmp_path)
    with disk.kept.reading(disk.keep("db")):
        disk.time += 10 * RESTORE_TIME
        assert disk.sweep(NEARLY_FULL) == ["db"]
    assert disk.sweep(NEARLY_FULL) == ["db"], "the copy has yet to be committed"
    disk.time += RESTORE_TIME
    assert disk.sweep(NEARLY_FULL) == []


def test_one_that_is_first_read_while_others_give_way_stays(tmp_path, monkeypatch):
    disk = Disk(tmp_path)
    _, second = disk.keep("first", "discarded"), disk.keep("second", "discarded")
    remove = VolumeStore.remove

    def remove_beside_a_reader(store, name):
        with disk.kept.reading(second):
            remove(store, name)

    monkeypatch.setattr(VolumeStore, "remove", remove_beside_a_reader)
    assert disk.sweep(SHORT) == ["second"]


def test_one_that_a_task_mounts_or_has_written_never_gives_way(tmp_path):
    disk = Disk(tmp_path)
    mounted, written, earlier = disk.keep("mounted"), disk.keep("written"), disk.keep("written-before")
    disk.users[mounted] = ["task"]
    for name, seconds in ((written, 5), (earlier, -5)):
        at = (tmp_path / name / "volume.json").stat().st_mtime + seconds
        (tmp_path / name / "writer.json").write_text("{}")
        os.utime(tmp_path / name / "writer.json", (at, at))
    assert disk.sweep(NEARLY_FULL) == ["mounted", "written"]


def test_only_anonymous_volumes_are_limited_in_number(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_module, "MAX_ANONYMOUS", 2)
    disk = Disk(tmp_path)
    disk.keep("named"), disk.keep("first", "discarded", anonymous=True)
    for name in ("crash1", "crash2", "crash3"):
        disk.keep(name, "discarded", age=1, anonymous=True)
    assert disk.sweep(ROOMY) == ["named", "first", "crash3"]


def test_a_volume_is_no_restore_point_until_it_has_its_new_name(tmp_path, monkeypatch):
    disk, name = Disk(tmp_path), "db.kept-by-hand"
    disk.store.create(LocalVolume(name=name))
    killed = SimpleNamespace(write=durable.write, rename=Mock(side_effect=SystemExit))
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr("node_agent.volumes.store.durable", killed)
        disk.kept.keep(name, "removed")
    assert disk.sweep(NEARLY_FULL) == []
    assert [volume.labels[KEPT_OF] for volume in disk.store.list()] == [name]


@pytest.mark.parametrize(
    ("record", "cause"),
    [
        (json.dumps({"name": "db", "trashed": 9.0}), "removed"),
        (json.dumps({"name": "db", "trashed": 9.0, "redundant": True}), "moved"),
        (json.dumps({"origin": "web.1:/data", "trashed": 9.0}), "discarded"),
        ("", "discarded"),
    ],
)
def test_the_trash_of_an_earlier_release_becomes_restore_points(tmp_path, record, cause):
    for entry in ("0123456789ab", "ba9876543210.deleted"):
        directory = tmp_path / "volumes/.trash" / entry
        (directory / "_data").mkdir(parents=True)
        (directory / "_data/rows").write_text("orders")
        (directory / "trashed.json").write_text(record)
        (directory / "volume.json").write_text(json.dumps({"name": "db", "labels": stack_labels("shop")}))
    for _ in range(2):
        turn_trash_into_restore_points(tmp_path)
    disk = Disk(tmp_path / "volumes")
    (kept,) = disk.kept.list()
    assert (kept.labels[KEPT_OF], cause_in(kept.labels), stack_of(kept)) == ("db", cause, "shop")
    assert (disk.store.data(kept.name) / "rows").read_text() == "orders"
    assert [path.name for path in (tmp_path / "volumes").iterdir()] == [kept.name]


def test_an_earlier_releases_unfinished_downloads_are_deleted(tmp_path):
    for path in (
        "a.new-12345678/arriving",
        "b.new-12345678/arriving",
        "b.new-12345678/_data",
        "moving/arriving",
    ):
        (tmp_path / "volumes" / path).mkdir(parents=True)
    delete_unfinished_downloads(tmp_path)
    assert sorted(path.name for path in (tmp_path / "volumes").iterdir()) == ["b.new-12345678", "moving"]


def test_leave_names_what_purge_deletes_before_it_deletes(tmp_path):
    disk = Disk(tmp_path / "agent/volumes")
    disk.keep("old")
    for name in ("data", "empty"):
        disk.store.create(LocalVolume(name=name))
    (disk.store.data("data") / "file").touch()

    def decline(warnings):
        raise Conflict("; ".join(warnings))

    with pytest.raises(
        Conflict, match=r"restore points \(1\); --purge deletes volume data \(possibly the only copy\)$"
    ):
        leave(tmp_path, tmp_path / "run", force=True, purge=True, announce=decline)
    assert (disk.store.data("data") / "file").exists()


def test_a_copys_restore_points_go_first_and_its_filling_displaces_no_others(tmp_path):
    disk = Disk(tmp_path, each=1)
    disk.keep("shop", "replaced"), disk.keep("shop", "replaced"), disk.keep("staging", "replaced")
    disk.store.create(LocalVolume(name="staging"))
    mark_generation(tmp_path / "staging", Generation(id="copied", is_in_copy=True))
    assert disk.kept.measure_room_for_copy() == ROOMY - 3 - 15
    assert disk.sweep(17) == ["shop", "shop"]

    disk.kept.spare_originals()
    assert disk.sweep(SHORT) == ["shop", "shop"]
    disk.time += kept_module.SPARING_TIME
    assert disk.sweep(SHORT) == ["shop"]
    assert disk.kept.measure_room_for_copy() == SHORT - 1 - 5, (
        "only the reserve for services is left to spare"
    )
