"""A sandboxed build that exceeds a limit fails with the reason, and leaves no process or cgroup behind."""

import asyncio
import json
import os
import shutil
from pathlib import Path

import pytest

from node_agent.images.assembly import Images
from node_agent.images.collection.disk_budget import BUILD
from node_agent.images.collection.space import NoSpace
from node_agent.runtime import cgroups
from node_agent.sandbox.limits import BuildCgroups, Limits
from pyswarm.api.node_commands import BuildInSandbox
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.plumbing.concurrency import unbroken
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab
from tests.integration.sandbox_builds import MEMORY, build_in_sandbox

pytestmark = pytest.mark.root


async def failure_of(lab: Lab, images: Images, script: str, limits: Limits) -> str:
    """Return the output and the error of a build whose only step is a shell script."""
    (lab.context / "Dockerfile").write_text(
        f'FROM scratch\nCOPY busybox /\nSHELL ["/busybox", "sh", "-c"]\nRUN {script}\n'
    )
    output, build = await build_in_sandbox(lab, images, BuildInSandbox(context="-", owner="ci"), limits)
    assert isinstance(build.exception(), Invalid)
    return "\n".join([*output, str(build.exception())])


async def test_a_build_selects_files_of_a_pinned_image_whose_name_has_moved(lab: Lab, images: Images) -> None:
    async def build(tag: str, text: str, **pins: str) -> str:
        request = BuildInSandbox(
            context="-", owner="ci", tags=(tag,), dockerfile_inline=text, pinned_images=pins
        )
        return (await build_in_sandbox(lab, images, request, Limits(memory=MEMORY)))[1].result()["id"]

    live = await build("base", "FROM scratch\nCOPY --chown=5 Dockerfile /etc/live")
    await build("base", "FROM scratch\nCOPY Dockerfile /etc/staging")
    text = """FROM scratch
        COPY --exclude=Dockerfile . /
        RUN --mount=from=base,target=/base,rw --mount=src=busybox,dst=/busybox ["/busybox", "rm", "/base/etc/live"]
        COPY --from=base --parents --chmod=a=r /etc/* /out/"""
    await build("app", text, base=live)
    (file,) = (
        await images.for_tasks.mount(await images.for_tasks.ensure("app", "never", "")) / "out/etc"
    ).iterdir()
    assert (file.name, file.stat().st_uid, file.stat().st_mode) == ("live", 5, 0o100444)


async def test_a_build_that_is_cancelled_during_its_import_leaves_no_image_for_good(lab, images, monkeypatch):
    (lab.context / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /")
    library, load = images.store.library, images.transfer.archives.load
    record, builds = library.ownership.record_build, []

    async def record_build(*arguments):
        builds.append(asyncio.current_task())
        return await record(*arguments)

    async def load_and_cancel(source):
        loaded = await load(source)
        builds[0].cancel()
        return loaded

    monkeypatch.setattr(library.ownership, "record_build", record_build)
    monkeypatch.setattr(images.transfer.archives, "load", load_and_cancel)
    request = BuildInSandbox(context="-", owner="ci", tags=("app",), for_deploy=True)
    _, build = await build_in_sandbox(lab, images, request, Limits(memory=MEMORY))
    assert build.exception()
    assert [library.ownership.is_from_deploy(image.id) for image in library.store.images()] == [True]


async def test_a_build_that_needs_too_much_memory_is_killed(lab: Lab, images: Images) -> None:
    script = "/busybox dd if=/dev/zero of=/dev/null bs=500M count=1"
    output = await failure_of(lab, images, script, Limits(memory=MEMORY))
    assert "ran out of memory" in output and "Add swap" in output


async def test_a_build_gets_its_swap_beside_its_memory() -> None:
    limits, layout = Limits(memory=MEMORY, swap=2 * MEMORY), cgroups.detect()
    async with BuildCgroups(layout, "/pyswarm", systemd=True).create("b", limits) as command:
        assert f"--property=MemorySwapMax={limits.swap}" in command
    name = f"pyswarm-swap-test-{os.getpid()}"
    async with BuildCgroups(layout, "/", systemd=False).create(name, limits):
        directory = Path(layout.directory(cgroups.container_path("/", name, systemd=False), "memory"))
        if layout.version == "v2":
            file, expected = directory / "memory.swap.max", limits.swap
        else:
            file, expected = directory / "memory.memsw.limit_in_bytes", limits.memory + limits.swap
        if not file.exists():
            pytest.skip("the kernel does not account for swap")
        assert int(file.read_text()) == expected


async def test_a_build_cannot_start_too_many_processes(lab: Lab, images: Images) -> None:
    script = "for each in $(/busybox seq 400); do /busybox sleep 100 & done"
    output = await failure_of(lab, images, script, Limits(memory=MEMORY, processes=300))
    # The builder and the runtime share the limit with the shell, and any of them may get EAGAIN first.
    assert "resource temporarily unavailable" in output.lower()


async def test_a_slow_build_is_stopped_and_its_cache_deleted(lab: Lab, images: Images) -> None:
    limits = Limits(memory=MEMORY, seconds=1.5)
    assert "it took longer than" in await failure_of(lab, images, "/busybox sleep 1000", limits)
    assert not [*(lab.paths.state / "sandboxes").iterdir()]


async def test_a_build_cannot_fill_the_disk(lab: Lab, small_disk: None, images: Images) -> None:
    script = "while true; do /busybox head -c 1000000 /dev/zero >>/big; done"
    assert "not enough space" in await failure_of(lab, images, script, Limits(memory=MEMORY))
    assert (await images.collection.cleaner.cache_size())[1] < 100_000


async def test_a_build_that_fills_the_disk_fails_no_other(lab: Lab, small_disk: None, images: Images) -> None:
    budget, attempts, is_running = images.collection.budget, [], asyncio.Event()
    big = lab.paths.state / "big"

    async def bystander() -> str:
        attempts.append(1)
        is_running.set()
        if len(attempts) == 1:
            await asyncio.Event().wait()
        return "built"

    async def culprit() -> None:
        await is_running.wait()
        try:
            with big.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(big.parent).free - 4096)
            await asyncio.sleep(2)  # every build looks at the disk at least once a second
        finally:
            await unbroken(asyncio.sleep(1.2))
            big.unlink()

    lab.paths.state.mkdir(exist_ok=True)
    built, failed = await asyncio.gather(
        budget.run(BUILD, bystander), budget.run(BUILD, culprit), return_exceptions=True
    )
    assert built == "built" and isinstance(failed, NoSpace)


async def test_an_operator_builds_on_the_nodes_images_of_her_own_stacks(lab: Lab, images: Images) -> None:
    async def build(owner: str, tag: str, text: str) -> str:
        request = BuildInSandbox(
            context="-",
            owner=owner,
            tags=(tag,),
            dockerfile_inline=text,
            own_stacks=("shop",),
            nested_stacks=("shop-admin",),
        )
        return (await build_in_sandbox(lab, images, request, Limits(memory=MEMORY)))[1].result()["id"]

    await build("ann", "shop-base", "FROM scratch\nCOPY Dockerfile /old")
    await build("bob", "shop-base", "FROM scratch\nCOPY Dockerfile /patched")
    await build("ann", "shop-web", "FROM shop-base\nCOPY Dockerfile /app")
    root = await images.for_tasks.mount(await images.for_tasks.ensure("shop-web", "never", ""))
    assert {path.name for path in root.iterdir()} == {"patched", "app"}

    await images.store.library.tag("shop-base", "shop-admin-base")
    with pytest.raises(PyswarmError, match="shop-admin-base"):  # the sandbox has no network to pull it
        await build("ann", "shop-web", "FROM shop-admin-base")

    await images.store.library.tag("shop-base", "loaded:1")
    for name in ("loaded:1", "absent:1"):  # the advice does not tell which of them the node has
        with pytest.raises(PyswarmError, match=f"only if .* shop-.*`pyswarm image tag {name} shop-NAME`"):
            await build("ann", "shop-web", f"FROM {name}")
    await images.store.library.tag("loaded:1", "shop-loaded")
    await build("ann", "shop-web", "ARG BASE=shop-loaded\nFROM $BASE")


async def test_a_sandbox_keeps_only_its_recent_builds(lab: Lab, images: Images) -> None:
    store, counts = lab.paths.state / "sandboxes/ci/store", []
    for number in range(4):
        (lab.context / "Dockerfile").write_text(f"FROM scratch\nCOPY Dockerfile /\nENV n={number}")
        request = BuildInSandbox(context="-", owner="ci", tags=("app",))
        (await build_in_sandbox(lab, images, request, Limits(memory=MEMORY)))[1].result()
        stored = json.loads((store / "images/overlay-images/images.json").read_text())
        counts.append((len(stored), len([*store.glob("build-cache/layers/*/synced")])))
    assert counts == [(1, 1), (2, 2), (3, 3), (3, 3)]


async def test_a_sandbox_sees_the_deletions_in_its_stored_and_cached_layers(lab: Lab, images: Images) -> None:
    async def build(tag: str, text: str) -> str:
        request = BuildInSandbox(context="-", owner="ci", tags=(tag,), dockerfile_inline=text)
        return (await build_in_sandbox(lab, images, request, Limits(memory=MEMORY)))[1].result()["id"]

    base = """FROM scratch
        COPY busybox /bin/
        RUN ["/bin/busybox", "--install", "-s", "/bin"]
        RUN mkdir -p /d/stored /d/cached && touch /d/stored/old /d/cached/old /d/file
        RUN rm -r /d/stored /d/file && mkdir /d/stored"""
    await build("base", base)
    await build("app", "FROM base\nRUN rm -r /d/cached && mkdir /d/cached\nRUN find /d | sort >/seen")
    root = await images.for_tasks.mount(await images.for_tasks.ensure("app", "never", ""))
    assert (root / "seen").read_text().split() == ["/d", "/d/cached", "/d/stored"]
    assert sorted(path.name for path in (root / "d").rglob("*")) == ["cached", "stored"]
