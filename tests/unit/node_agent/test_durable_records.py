"""What reaches the disk before success is reported, and recovery from records that did not."""

from __future__ import annotations

import errno
import json
import os
from pathlib import Path

import pytest

from node_agent.images.syncing import StoreSync
from node_agent.volumes.store import LocalVolume, VolumeStore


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


@pytest.mark.parametrize("content", [b"", b"\0" * 64, b"{", b"[]"])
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
