"""Executes one RUN step on a snapshot."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

from node_agent.images.builds.build_log import StepOutput
from node_agent.images.builds.build_memory import explaining_oom_kills
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.builds.plan.steps import Origin, Run
from node_agent.images.builds.run.container import StepContainer
from node_agent.images.builds.run.mount_points import (
    describe_etc,
    remove_unchanged_etc,
    removing_mount_points,
)
from node_agent.images.builds.run.network_files import find_local_proxies
from node_agent.images.builds.run.networks import StepNetworks
from node_agent.images.builds.run.oci_config import StepConfigs
from node_agent.images.builds.run.options import RunOptions
from node_agent.images.builds.run.step_mounts import StepMounts
from node_agent.images.store.program import Buildah
from node_agent.threads import entered, in_thread
from pyswarm.images.build_network import BuildNetwork


class StepRunner:
    def __init__(self, node: BuildNode, buildah: Buildah, cache: LayerCache) -> None:
        self._node = node
        self._buildah = buildah
        self._cache = cache
        self._configs = StepConfigs(node)
        self._bundles = buildah.runroot.with_name("build-steps")

    async def run(
        self,
        step: Run,
        snapshot: Snapshot,
        upper: Path,
        options: RunOptions,
        sources: Mapping[Origin, SourceTree],
        output: StepOutput,
        networks: StepNetworks | None = None,
    ) -> None:
        """Run a step, and leave its changes in `upper`. `sources` has the files of the origins that it mounts.

        Raises Invalid with a reason such as `exit status 1`. No process or mount is left, even after a cancellation.
        """
        if not options.mark_errors:
            output = replace(output, write_error=output.write)
        container = await in_thread(
            StepContainer, self._bundles, options.runtime, systemd=self._node.uses_systemd
        )
        async with (
            container.create_bundle() as bundle,
            self._buildah.scratch("run") as scratch,
            self._cache.mounted(snapshot, upper) as root,
            AsyncExitStack() as resources,
        ):
            step_mounts = StepMounts(self._cache, options, sources, resources, bundle, scratch, output.write)
            mounts = await step_mounts.prepare(step)
            netns = await resources.enter_async_context(_connected_namespace(step, options, networks))
            cgroup = await in_thread(self._configs.write, bundle, step, options, root, mounts, netns)
            etc_before = await in_thread(describe_etc, root)
            targets = [mount.target for mount in mounts]
            async with entered(lambda: removing_mount_points(root, targets)), explaining_oom_kills(cgroup):
                await container.run(cgroup, output)
        await in_thread(remove_unchanged_etc, upper, etc_before)


@asynccontextmanager
async def _connected_namespace(
    step: Run, options: RunOptions, networks: StepNetworks | None
) -> AsyncGenerator[Path | None]:
    """Yield the namespace that the step joins, or None if it needs none."""
    network = options.network_of(step)
    if networks is None or network in (BuildNetwork.HOST, BuildNetwork.NONE):
        yield None
    elif options.joined_task is not None:
        yield networks.of_task(options.joined_task)
    else:
        proxies = await in_thread(find_local_proxies, options.proxy_urls)
        async with networks.lease(proxies, privileged=bool(options.container.cap_add)) as netns:
            yield netns
