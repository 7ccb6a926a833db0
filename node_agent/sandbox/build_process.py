"""Runs one build inside the sandbox, using the agent's build code and the sandbox's own image store.

The build request and the node's settings are read from standard input. The build's events go to standard output,
and an error to standard error. The build context is read from an archive in the sandbox's work directory (`WORK`),
and the built image is saved as an archive in the directory of the sandbox's image store (`STORE`).
"""

import asyncio
import json
import sys
from dataclasses import replace
from pathlib import Path

from node_agent.images.assembly import Builds, GarbageCollection, Store
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.remote_context import unpack_context
from node_agent.images.collection.collector import ImageUsers
from node_agent.images.transfer.archive import Archives
from node_agent.interfaces import Paths
from node_agent.sandbox.event_pipe import write_event
from node_agent.sandbox.jail import STORE, WORK
from pyswarm.api import node_commands
from pyswarm.api.node_commands import BuildInSandbox
from pyswarm.errors import PyswarmError
from pyswarm.images.access import RegistryAccess, write_authorities
from pyswarm.images.dockerfiles import PACKED
from pyswarm.plumbing.clock import SystemClock

CONTEXT, BASES, RESULT = "context.tar", "bases.tar", "image.tar"
_NO_TASKS = ImageUsers(references=list, unmount_unused=lambda: asyncio.sleep(0))
"""No task runs an image of the sandbox's store."""


def _unpacked(request: BuildInSandbox) -> BuildInSandbox:
    context = WORK / "context"
    context.mkdir()
    unpack_context(WORK / CONTEXT, context)
    if (context / PACKED).is_dir():
        (context / PACKED).rename(WORK / PACKED)
    extra_contexts = {
        name: str(WORK / location) if location.startswith(f"{PACKED}/") else location
        for name, location in request.additional_contexts.items()
    }
    return replace(request, context=str(context), additional_contexts=extra_contexts)


async def _build(request: BuildInSandbox, access: RegistryAccess, apparmor_profile: str) -> None:
    paths = Paths(state=STORE, run=Path("/run/pyswarm"))
    store = Store(paths, access, SystemClock())
    # The sandbox's cgroup limits the whole build.
    builds = Builds(paths, store.library, BuildNode(memory_limit=0, apparmor_profile=apparmor_profile))
    collector = GarbageCollection(paths, store, builds, _NO_TASKS).collector
    archives = Archives(store.library)
    await collector.remove_leftovers()
    if (WORK / BASES).exists():
        await archives.load(WORK / BASES)
    # Inside the sandbox, "host" is the sandbox's own network namespace, which is already the requested
    # network.
    request = replace(request, network="host")
    sent = request.context == "-"
    image_id = await builds.builder.build(
        _unpacked(request) if sent else request, write_event, own_context=sent
    )
    await collector.remove_superseded_cache(results=True)
    await builds.cache.sync()
    await archives.save([image_id], STORE / RESULT)


def main() -> None:
    job = json.load(sys.stdin)
    write_authorities(job["authorities"])
    try:
        request = node_commands.read(BuildInSandbox, job["request"])
        asyncio.run(_build(request, RegistryAccess(**job["access"]), job["apparmor_profile"]))
    except PyswarmError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
