"""What reaches the disk before success is reported, and recovery from records that did not."""

import asyncio
import errno
import json
import os
from pathlib import Path

import pytest

from node_agent.images.store import syncing
from node_agent.images.store.syncing import StoreSync
from node_agent.volumes.copies import VolumeCopies, Writer
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.host import durable
from pyswarm.plumbing.clock import SystemClock
from tests.e2e.cluster import until


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    """The inodes that have been synced."""
    inodes, fsync = set[int](), os.fsync

    def record(descriptor: int) -> None:
        inodes.add(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", record)
    return inodes


def test_a_new_volume_is_synced(tmp_path: Path, synced: set[int]) -> None:
    VolumeStore(tmp_path).create(LocalVolume(name="db"))
    assert {(tmp_path / name).stat().st_ino for name in (".", "db", "db/volume.json")} <= synced


@pytest.mark.parametrize("content", [b"", b"\0" * 64, b"{", b"[]", b'{"name": "db", "labels": 1}'])
def test_a_damaged_record_hides_no_volume_and_is_rebuilt(tmp_path: Path, content: bytes) -> None:
    store, database = VolumeStore(tmp_path), LocalVolume(name="db", labels={"stack": "shop"})
    store.create(database)
    store.create(LocalVolume(name="other"))
    (store.data("db") / "rows").write_text("1")
    (tmp_path / "db/volume.json").write_bytes(content)
    assert [volume.name for volume in store.list()] == ["db", "other"]
    store.create(database)
    assert store.get("db") == database
    assert (store.data("db") / "rows").read_text() == "1"


@pytest.mark.parametrize("content", [b"", b"\xff", b"null", b"[1]", b'{"at": "x"}'])
def test_damaged_records_of_writers_read_as_unknown(tmp_path: Path, content: bytes) -> None:
    VolumeStore(tmp_path).create(LocalVolume(name="db"))
    (tmp_path / "db/writer.json").write_bytes(content)
    assert VolumeCopies(tmp_path, SystemClock()).writer("db") == Writer()


def test_files_from_the_image_are_synced(tmp_path: Path, synced: set[int]) -> None:
    (tmp_path / "image/data/sub").mkdir(parents=True)
    (tmp_path / "image/data/sub/seed").write_text("1")
    store = VolumeStore(tmp_path / "volumes")
    store.create(LocalVolume(name="db"))
    synced.clear()
    store.fill("db", tmp_path / "image", "/data")
    assert {(store.data("db") / name).stat().st_ino for name in ("..", ".", "sub", "sub/seed")} <= synced


def test_data_survives_a_failure_to_write_its_record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "full")

    store = VolumeStore(tmp_path)
    store.data("db").mkdir(parents=True)
    (store.data("db") / "rows").write_text("1")
    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="full"):
        store.create(LocalVolume(name="db"))
    assert (store.data("db") / "rows").read_text() == "1"


async def test_a_complete_layer_is_synced_while_the_next_is_unpacked(tmp_path, synced, monkeypatch) -> None:
    monkeypatch.setattr(syncing, "_PAUSE", 0.001)
    files = {name: tmp_path / f"overlay/{name}/diff/file" for name in ("complete", "partial")}
    for path in (*files.values(), index := tmp_path / "overlay-layers/layers.json"):
        path.parent.mkdir(parents=True)
        path.write_text("x")
    partial = {"id": "partial", "diff-digest": "sha256:b", "flags": {"incomplete": True}}
    index.write_text(json.dumps([partial, {"id": "complete", "diff-digest": "sha256:a"}]))
    async with StoreSync(tmp_path).syncing_layers():
        await asyncio.to_thread(
            until, (tmp_path / "overlay/complete" / syncing.MARKER).exists, "it is synced"
        )
    assert files["complete"].stat().st_ino in synced
    assert not (tmp_path / "overlay/partial" / syncing.MARKER).exists()


async def test_a_sync_that_fails_while_buildah_runs_is_reported(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(syncing, "_PAUSE", 0.001)
    store, failed, loop = StoreSync(tmp_path), asyncio.Event(), asyncio.get_running_loop()

    def fail() -> None:
        loop.call_soon_threadsafe(failed.set)
        raise OSError(errno.EIO, "lost write")

    monkeypatch.setattr(store, "layers", fail)
    with pytest.raises(OSError, match="lost write"):
        async with store.syncing_layers():
            await failed.wait()


@pytest.mark.parametrize("count", [0, 1, 17, 2500])
def test_each_name_is_synced_once(count: int) -> None:
    seen = []
    durable.sync_each(seen.append, range(count))
    assert sorted(seen) == list(range(count))


def test_a_layer_and_its_metadata_are_synced_once(tmp_path: Path, synced: set[int]) -> None:
    for name in (
        "overlay/a/diff/bin/sh",
        "overlay/a/link",
        "overlay-images/i/manifest",
        "overlay-layers/a.gz",
    ):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("x")
    (tmp_path / "overlay-layers/layers.json").write_text(json.dumps([{"id": "a", "diff-digest": "sha256:a"}]))
    everything = {path.stat().st_ino for path in (tmp_path, *tmp_path.rglob("*"))}
    os.mkfifo(tmp_path / "overlay/a/diff/pipe")
    (tmp_path / "overlay/a/diff/loop").symlink_to("loop")
    store = StoreSync(tmp_path)
    for expected in (everything, set[int]()):
        synced.clear()
        store.layers()
        store.metadata()
        assert synced == expected


def test_a_layer_of_many_files_is_synced_with_its_file_system(tmp_path, synced, monkeypatch) -> None:
    (layer := tmp_path / "overlay/a/diff").mkdir(parents=True)
    for number in range(syncing.MANY_FILES):
        (layer / str(number)).touch()
    marked, sync = [], syncing.mounts.sync_filesystem
    marker = layer.with_name(syncing.MARKER)
    monkeypatch.setattr(
        syncing.mounts, "sync_filesystem", lambda path: (sync(path), marked.append(marker.exists()))
    )
    syncing.sync_layer(tmp_path, "a")
    assert (marked, synced, marker.exists()) == ([False], set(), True)
