"""The trash keeps the most valuable data within its limits, and frees space when the disk is nearly full."""

from dataclasses import replace

import pytest

from cli.machine.leaving import leave
from node_agent.volumes.store import LocalVolume, VolumeStore
from node_agent.volumes.trash import MAX_AGE, MAX_ENTRIES, Trash, TrashEntry, over_limits
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.plumbing.clock import SystemClock

NOW = 10_000_000.0
DATABASE = TrashEntry(id="database", created=0.0, trashed=NOW - 3600, size=150)
MOVED = replace(DATABASE, id="moved", trashed=NOW, redundant=True)
CRASHES = [TrashEntry(id=f"crash{n}", created=NOW - 1, trashed=NOW + n, size=0) for n in range(MAX_ENTRIES)]


@pytest.mark.parametrize(
    ("entries", "evicted"),
    [
        ([DATABASE], []),
        ([replace(DATABASE, trashed=NOW - MAX_AGE - 1)], ["database"]),
        ([DATABASE, replace(DATABASE, id="newer", trashed=NOW)], ["database"]),
        ([DATABASE, MOVED], ["moved"]),
        ([DATABASE, *CRASHES], ["crash0"]),
        ([replace(DATABASE, size=600)], []),
        ([replace(MOVED, size=600)], ["moved"]),
    ],
)
def test_limits(entries, evicted):
    assert [each.id for each in over_limits(entries, 1000, NOW)] == evicted


def trash_with(root, *names, free=lambda: 1 << 40):
    store, trash = VolumeStore(root), Trash(root, SystemClock(), lambda _: (1 << 40, free()))
    for name in names:
        store.create(LocalVolume(name=name))
        (store.data(name) / "file").write_text(name)
        trash.put(name, "test")
    return store, trash


def test_low_disk_space_evicts_only_as_many_entries_as_needed(tmp_path):
    def free():
        return 0 if len(list((tmp_path / ".trash").iterdir())) > 1 else 1 << 40

    _, trash = trash_with(tmp_path, "a", "b", "c", free=free)
    trash.sweep()
    (entry,) = trash.entries()
    assert entry.name == "c"
    trash.delete(entry.id)
    trash.sweep()
    assert list(tmp_path.iterdir()) == []


def test_a_restore_overwrites_nothing_and_survives_a_damaged_record(tmp_path):
    store, trash = trash_with(tmp_path, "a")
    (record,) = tmp_path.glob(".trash/*/trashed.json")
    record.write_text("")
    (entry,) = trash.entries()
    store.create(LocalVolume(name="a"))
    with pytest.raises(Conflict):
        trash.restore(entry.id, "a")
    with pytest.raises(Invalid):
        trash.restore(entry.id, "../b")
    with pytest.raises(NotFound):
        trash.delete("../a")
    trash.restore(entry.id, "b")
    assert (store.data("b") / "file").read_text() == "a"
    assert [each.name for each in store.list()] == ["a", "b"]


def test_deleting_a_volume_also_deletes_what_its_moves_left(tmp_path):
    store, trash = trash_with(tmp_path, "a")
    store.create(LocalVolume(name="a"))
    trash.put("a", "moved", redundant=True)
    trash.delete_moved("a")
    assert [each.reason for each in trash.entries()] == ["test"]


def test_leave_names_what_purge_deletes_before_it_deletes(tmp_path):
    store, _ = trash_with(tmp_path / "agent/volumes", "old")
    for name in ("data", "empty"):
        store.create(LocalVolume(name=name))
    (store.data("data") / "file").touch()

    def decline(warnings):
        raise Conflict("; ".join(warnings))

    with pytest.raises(Conflict, match=r"--purge deletes volume data \(possibly the only copy\); .*trash"):
        leave(tmp_path, tmp_path / "run", force=True, purge=True, announce=decline)
    assert (store.data("data") / "file").exists()
