"""A sandboxed build that exceeds a limit fails with the reason, and leaves no process or cgroup behind."""

from __future__ import annotations

import asyncio
import io
import json
import subprocess
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest

from node_agent.command_exchange import Exchange
from node_agent.images.assembly import Images
from node_agent.interfaces import Paths
from node_agent.runtime import cgroups
from node_agent.sandbox.builds import SandboxedBuilds
from node_agent.sandbox.limits import BuildCgroups, Limits
from node_agent.storage import mounts
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import BuildInSandbox
from pyswarm.clock import SystemClock
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from tests.integration import test_image_collection
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import BUSYBOX, Lab

pytestmark = pytest.mark.root
small_disk = test_image_collection.small_disk

MEMORY = 400 * 1024**2


class EmptyNetwork:
    """Gives each build a network namespace without interfaces."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths

    def host_address(self) -> str:
        return "169.254.0.1"

    async def attach(self, task: Task) -> None:
        files, namespace = self._paths.task_run(task.id), self._paths.netns(task.id)
        for path in (files / "hosts", files / "resolv.conf", namespace):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        # Blocking, so that a cancelled build cannot detach a namespace that is not mounted yet.
        subprocess.run(["unshare", f"--net={namespace}", "true"], check=True)  # noqa: ASYNC221

    async def detach(self, task_id: str) -> None:
        mounts.unmount(self._paths.netns(task_id))


async def no_more_input() -> AsyncIterator[NodeCommand]:
    return
    yield


async def failure_of(lab: Lab, images: Images, script: str, limits: Limits) -> str:
    """Return the output and the error of a build whose only step is a shell script."""
    (lab.context / "Dockerfile").write_text(
        f'FROM scratch\nCOPY busybox /\nSHELL ["/busybox", "sh", "-c"]\nRUN {script}\n'
    )
    output, build = await build_in_sandbox(lab, images, BuildInSandbox(context="-", owner="ci"), limits)
    assert isinstance(build.exception(), Invalid)
    return "\n".join([*output, str(build.exception())])


async def build_in_sandbox(
    lab: Lab, images: Images, request: BuildInSandbox, limits: Limits, network_type=EmptyNetwork
) -> tuple[list[str], asyncio.Future[Any]]:
    """Return the output and the finished build. Its context has busybox and the lab's Dockerfile."""
    context = io.BytesIO()
    with tarfile.open(fileobj=context, mode="w") as archive:
        archive.add(BUSYBOX, "busybox")
        archive.add(lab.context / "Dockerfile", "Dockerfile")
    layout, parent = cgroups.detect(), f"/{lab.directory.name}"
    network = cast("Any", network_type(lab.paths))
    lab.paths.state.mkdir(exist_ok=True)
    builds = SandboxedBuilds(
        lab.paths,
        images.store.library,
        images.transfer.archives,
        images.collection.budget,
        images.collection.directories,
        network,
        BuildCgroups(layout, parent, systemd=False),
        limits,
        images.builds.node,
        SystemClock(),
    )
    exchange = Exchange(NodeCommand(data=context.getvalue(), eof=True), no_more_input())
    build = asyncio.ensure_future(builds.handlers()[BuildInSandbox](request, exchange))
    try:
        output = [reply.text async for reply in exchange.replies(build)]
        assert not [path for top in layout.directories(parent) for path in Path(top).glob("*/")]
    finally:
        assert cgroups.remove(layout, parent)
    return output, build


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


async def test_a_build_that_needs_too_much_memory_is_killed(lab: Lab, images: Images) -> None:
    script = "/busybox dd if=/dev/zero of=/dev/null bs=500M count=1"
    assert "ran out of memory" in await failure_of(lab, images, script, Limits(memory=MEMORY))


async def test_a_build_cannot_start_too_many_processes(lab: Lab, images: Images) -> None:
    script = "for each in $(/busybox seq 400); do /busybox sleep 100 & done"
    output = await failure_of(lab, images, script, Limits(memory=MEMORY, processes=300))
    # buildah and the runtime share the limit with the shell, and any of them may get EAGAIN first.
    assert "resource temporarily unavailable" in output.lower()


async def test_a_slow_build_is_stopped_and_its_cache_deleted(lab: Lab, images: Images) -> None:
    limits = Limits(memory=MEMORY, seconds=1.5)
    assert "it took longer than" in await failure_of(lab, images, "/busybox sleep 1000", limits)
    assert not [*(lab.paths.state / "sandboxes").iterdir()]


async def test_a_build_cannot_fill_the_disk(lab: Lab, small_disk: None, images: Images) -> None:
    script = "while true; do /busybox head -c 1000000 /dev/zero >>/big; done"
    assert "not enough space" in await failure_of(lab, images, script, Limits(memory=MEMORY))
    assert (await images.collection.cleaner.cache_size())[1] < 100_000


async def test_a_sandbox_keeps_only_its_recent_builds(lab: Lab, images: Images) -> None:
    index, counts = lab.paths.state / "sandboxes/ci/store/images/overlay-images/images.json", []
    for number in range(4):
        (lab.context / "Dockerfile").write_text(f"FROM scratch\nCOPY Dockerfile /\nENV n={number}")
        request = BuildInSandbox(context="-", owner="ci", tags=("app",))
        (await build_in_sandbox(lab, images, request, Limits(memory=MEMORY)))[1].result()
        counts.append(len(json.loads(index.read_text())))
    assert counts == [2, 4, 6, 6]
