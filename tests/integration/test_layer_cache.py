"""The cache of build layers on a real kernel: overlays, power cuts, collection and cache mounts."""

import asyncio
import shutil
import signal
import sys
from pathlib import Path

import pytest

from cli.machine.lab_hardware import Disk
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.overlay import MAX_LAYERS
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.collection.collector import Loss
from node_agent.images.collection.space import MIB, Space
from node_agent.images.store.cache_use import KEPT_BUILDS
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.host import durable
from pyswarm.plumbing.clock import SystemClock

pytestmark = pytest.mark.root

EMPTY = Snapshot()
APP = BuildImage(context=".", tags=("app",))


def open_cache(directory: Path) -> LayerCache:
    return LayerCache(directory / "cache", directory / "scratch", SystemClock())


def names(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()}


async def add(cache: LayerCache, key: str, parent: Snapshot = EMPTY) -> Snapshot:
    """Add a layer with a file that is named after its key."""

    async def fill(upper: Path) -> None:
        async with cache.mounted(parent, upper) as root:
            (root / key).write_text(key)

    return parent.with_layer(await cache.create(key, parent, fill))


async def keys(cache: LayerCache) -> set[str]:
    return {layer.key for layer in await cache.layers()}


@pytest.mark.parametrize("count", [0, 1, MAX_LAYERS])
async def test_a_snapshot_is_mounted_read_only_with_all_its_layers(tmp_path: Path, count: int) -> None:
    base = tuple(tmp_path / f"a,b:{number}" for number in range(count))
    for directory in base:
        (directory / directory.name).mkdir(parents=True)
    async with open_cache(tmp_path).mounted(Snapshot("base", base)) as root:
        assert names(root) == {directory.name for directory in base}
        with pytest.raises(OSError, match="Read-only"):
            (root / "new").touch()
    assert not names(tmp_path / "scratch")


async def test_too_many_layers_are_refused(tmp_path: Path) -> None:
    with pytest.raises(Invalid, match="more than 499 layers"):
        await add(open_cache(tmp_path), "top", Snapshot("base", (tmp_path,) * (MAX_LAYERS + 1)))


async def test_a_cancelled_step_leaves_nothing(tmp_path: Path) -> None:
    cache, started = open_cache(tmp_path), asyncio.Event()

    async def fill(upper: Path) -> None:
        async with cache.mounted(EMPTY, upper) as root:
            (root / "half").touch()
            started.set()
            await asyncio.Event().wait()

    async with asyncio.TaskGroup() as group:
        step = group.create_task(cache.create("key", EMPTY, fill))
        await started.wait()
        step.cancel()
    assert not (await cache.ids() or names(tmp_path / "scratch") or mounts.mounts_below(tmp_path))


KILLED_IN_A_STEP = """
import asyncio, pathlib, signal, sys
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Snapshot
from pyswarm.plumbing.clock import SystemClock

async def fill(upper):
    async with cache.mounted(Snapshot(), upper):
        signal.raise_signal(signal.SIGKILL)

cache = LayerCache(*map(pathlib.Path, sys.argv[1:]), SystemClock())
asyncio.run(cache.create("key", Snapshot(), fill))
"""


async def test_the_next_agent_removes_the_mount_and_files_of_a_killed_step(images) -> None:
    cache, scratch = images.builds.cache, images.store.library.buildah.tmp
    agent = await asyncio.create_subprocess_exec(
        sys.executable, "-c", KILLED_IN_A_STEP, cache.directory, scratch
    )
    assert await agent.wait() == -signal.SIGKILL and mounts.mounts_below(scratch)
    await images.collection.collector.remove_leftovers()
    assert not (await cache.ids() or names(scratch))


async def test_only_synced_layers_are_used_after_a_power_cut(tmp_path: Path, monkeypatch) -> None:
    state = tmp_path / "state"
    state.mkdir()
    disk = Disk(tmp_path / "disk", state)
    disk.create(16 * MIB)
    try:
        cache = open_cache(state)
        await add(cache, "synced")
        await cache.sync()
        (recent,) = (await add(cache, "recent")).layers
        durable.sync(
            recent.directory.with_name("record.json")
        )  # the record may reach the disk before the files
        durable.sync(cache.directory / "keys")
        assert await keys(open_cache(state)) == {"synced", "recent"}, "a new agent in the same boot has both"

        shutil.copyfile(disk.image, tmp_path / "at-the-cut")
        disk.unmount()
        disk = Disk(tmp_path / "at-the-cut", state)
        disk.mount()
        monkeypatch.setenv("PYSWARM_BOOT_ID", "next")
        cache = open_cache(state)
        await cache.sync()
        (layer,) = await cache.layers()
        assert (layer.directory / "synced").read_text() == "synced"
    finally:
        disk.unmount()


async def test_replaced_and_superseded_layers_go_unless_a_failed_build_rests_on_them(images) -> None:
    cache = images.builds.cache
    await add(cache, "common")
    common = await add(cache, "common")
    builds = [await add(cache, f"edit{number}", common) for number in range(KEPT_BUILDS + 2)]
    for build in builds:
        await cache.record_use(APP, build.layers)
    await add(cache, "failed", builds[0])

    await images.collection.collector.remove_superseded_cache()
    assert await keys(cache) == {"common", "edit0", "failed", "edit2", "edit3", "edit4"}
    assert len(await cache.ids()) == len(names(cache.directory / "keys")) == 6
    await images.collection.collector.free(Space(1 << 60, 0), Loss.IDLE_CACHE)
    assert await keys(cache) == {"common", "edit0", "failed", "edit4"}


async def test_pruning_waits_for_builds_and_frees_the_reported_size(images) -> None:
    cleaner = images.collection.cleaner
    await add(images.builds.cache, "step")
    count, size = await cleaner.cache_size()
    assert count == 1 and size > 0
    assert await cleaner.prune() == ([], 0)
    async with images.store.library.ownership.adding():
        assert await cleaner.prune(all_images=True) == ([], 0)
    assert await cleaner.prune(all_images=True) == ([], size)
    assert await cleaner.cache_size() == (0, 0)


async def leave_empty(directory: Path) -> None:
    pass


@pytest.mark.parametrize(
    ("first", "second", "same"),
    [("shared", "shared", True), ("shared", "private", False), ("private", "private", False)],
)
async def test_a_busy_cache_mount_is_shared_or_doubled(tmp_path: Path, first, second, same) -> None:
    use = open_cache(tmp_path).cache_mounts.use
    async with (
        use("../apt", first, leave_empty, pytest.fail) as one,
        use("../apt", second, leave_empty, pytest.fail) as other,
    ):
        assert (one == other) is same


async def test_a_locked_cache_mount_has_one_user_at_a_time(tmp_path: Path) -> None:
    cache, waited = open_cache(tmp_path), []

    async def step(sharing: str) -> None:
        async with cache.cache_mounts.use(
            "apt", sharing, leave_empty, lambda: waited.append(sharing)
        ) as directory:
            assert not names(directory)
            (directory / "lock").touch()
            await add(cache, sharing)
            (directory / "lock").unlink()

    await asyncio.gather(*map(step, ("shared", "locked", "locked", "shared")))
    assert waited == ["locked", "locked"]
