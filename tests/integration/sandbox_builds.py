"""Runs a build in a real sandbox with limits."""

import asyncio
import io
import json
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

from deployer.builds import context_archive
from node_agent.command_exchange import Exchange
from node_agent.images.assembly import Images
from node_agent.runtime import cgroups
from node_agent.sandbox.builds import SandboxedBuilds
from node_agent.sandbox.limits import BuildCgroups, Limits
from node_agent.storage import mounts
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, read
from pyswarm.images.build_lines import BuildText
from pyswarm.images.dockerfiles import PACKED
from pyswarm.plumbing.clock import SystemClock
from tests.integration.empty_network import EmptyNetwork
from tests.integration.image_lab import BUSYBOX, Lab
from tests.servicers import streamed

MEMORY = 400 * 1024**2


class SharedNetwork(EmptyNetwork):
    """Gives each build the test's own network namespace."""

    def _mount(self, namespace: Path) -> None:
        mounts.mount("/proc/thread-self/ns/net", namespace, flags=mounts.MS_BIND)


def _pack_default_context(lab: Lab) -> bytes:
    context = io.BytesIO()
    with tarfile.open(fileobj=context, mode="w") as archive:
        archive.add(BUSYBOX, "busybox")
        archive.add(lab.context / "Dockerfile", "Dockerfile")
    return context.getvalue()


async def build_in_sandbox(
    lab: Lab,
    images: Images,
    request: BuildInSandbox,
    limits: Limits,
    network_type=EmptyNetwork,
    packed: bytes | None = None,
) -> tuple[list[str], asyncio.Future[Any]]:
    """Return the output and the finished build. Its context is `packed`, or busybox and the lab's Dockerfile."""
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
    exchange = Exchange(NodeCommand(data=packed or _pack_default_context(lab), eof=True), streamed())
    build = asyncio.ensure_future(builds.handlers()[BuildInSandbox](request, exchange))
    try:
        text, events = (
            BuildText(),
            [event async for reply in exchange.replies(build) for event in reply.events],
        )
        output = [line for event in events for line in text.format(event)]
        assert not [path for top in layout.directories(parent) for path in Path(top).glob("*/")]
    finally:
        assert cgroups.remove(layout, parent)
    return output, build


async def build_as_from_git(
    lab: Lab,
    images: Images,
    request: BuildImage,
    say: Callable[[str], None] = print,
    *,
    network_type=EmptyNetwork,
) -> None:
    """Pack the request's contexts and build them in a sandbox, as a deploy from git does."""
    folders = {name: f"{PACKED}/{name}" for name in request.additional_contexts}
    extra_contexts = [(folders[name], Path(path)) for name, path in request.additional_contexts.items()]
    changes = {"context": "-", "additional_contexts": folders, "owner": "ci", "supplied_bases": True}
    sandboxed = read(BuildInSandbox, json.dumps(json.loads(request.arguments()) | changes))
    with context_archive.pack(Path(request.context), "", None, extra_contexts) as context:
        packed = context.read()
    output, build = await build_in_sandbox(
        lab, images, sandboxed, Limits(memory=MEMORY), network_type, packed
    )
    for line in output:
        say(line)
    build.result()
