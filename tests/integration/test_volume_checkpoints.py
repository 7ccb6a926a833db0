"""A node copies volumes for a checkpoint, within its limits."""

import asyncio
import os
import shutil
from contextlib import asynccontextmanager

import pytest

from node_agent.volumes import checkpoints, disk
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.errors import Invalid, NoSpace

pytestmark = pytest.mark.root


@pytest.fixture
def store(tmp_path):
    store = VolumeStore(tmp_path)
    store.create(LocalVolume(name="data"))
    (store.data("data") / "table").write_bytes(os.urandom(300_000))
    os.chown(store.data("data"), 999, 999)
    store.data("data").chmod(0o750)
    return store


async def test_the_copy_has_the_state_of_the_freeze_and_is_independent(store, tmp_path):
    table = store.data("data") / "table"

    @asynccontextmanager
    async def freeze():
        with table.open("r+b") as file:
            file.write(b"before")
        yield
        with table.open("r+b") as file:
            file.write(b"after!")

    await checkpoints.copy_volumes(tmp_path, {"data": "data.kept-1"}, freeze)
    copy = store.data("data.kept-1")
    assert (copy / "table").read_bytes() == b"before" + table.read_bytes()[6:]
    assert (copy.stat().st_uid, copy.stat().st_mode & 0o777) == (999, 0o750)
    assert store.get("data.kept-1").labels == {KEPT_OF: "data", KEPT_CAUSE: "checkpoint"}
    assert sorted(path.name for path in tmp_path.iterdir()) == ["data", "data.kept-1"]


async def test_a_long_freeze_ends_and_leaves_nothing(store, tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoints, "MAX_PAUSE", 0)
    with pytest.raises(Invalid, match="would freeze the services"):
        await checkpoints.copy_volumes(tmp_path, {"data": "data.kept-1"}, asyncio.Lock)
    assert [path.name for path in tmp_path.iterdir()] == ["data"]


@pytest.mark.parametrize(
    ("limits", "reflinks", "free", "refusal"),
    [
        ({}, False, 2_200_000, None),
        ({"max_files": 1}, True, 2_200_000, "more than 1 files"),
        ({"max_bytes": 1000}, False, 2_200_000, "too long to copy: the limit is 1kB"),
        ({"max_bytes": 1000}, True, 2_200_000, None),
        ({}, True, 2_000_000, "of free disk space"),
    ],
)
async def test_a_costly_copy_is_refused(store, tmp_path, monkeypatch, limits, reflinks, free, refusal):
    usage = shutil.disk_usage(tmp_path)._replace(total=10_000_000, free=free)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    monkeypatch.setattr(disk, "has_reflinks", lambda _: reflinks)
    check = checkpoints.require_room(tmp_path, ["data"], **{"max_files": 10, "max_bytes": 10**6, **limits})
    if refusal is None:
        await check
    else:
        with pytest.raises(NoSpace, match=refusal):
            await check
