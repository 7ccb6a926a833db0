"""Builds images from Dockerfiles: plans the steps, executes them, and exports the result to the image store."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from node_agent.images.builds.base_images import BaseImages
from node_agent.images.builds.build_contexts import BuildContexts
from node_agent.images.builds.build_inputs import BuildInputs
from node_agent.images.builds.build_log import BuildLog
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.executor import Executor, Inputs, StageResult
from node_agent.images.builds.export.configuration import BuiltImage
from node_agent.images.builds.export.early_layers import EarlyLayers
from node_agent.images.builds.export.exporter import Exporter
from node_agent.images.builds.export.registry_cache import RegistryCache
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.tagged_builds import TaggedBuilds
from node_agent.images.builds.operations import Downloads, Operations, SourceReader
from node_agent.images.builds.plan.steps import CacheMount, FromImage, Plan, Run
from node_agent.images.builds.run.networks import StepNetworks
from node_agent.images.builds.run.options import read_options
from node_agent.images.builds.run.runner import StepRunner
from node_agent.images.builds.step_layers import StepLayers
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.platforms import normal_platform
from node_agent.images.store.program import Progress
from node_agent.threads import in_thread
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import RandomIds


async def _never_wait() -> None:
    """The `drain` of a receiver that keeps no queue."""


class Builder:
    """Runs the builds of one image store."""

    def __init__(
        self, library: Library, node: BuildNode, cache: LayerCache, tagged: TaggedBuilds, runner: StepRunner
    ) -> None:
        self._library = library
        self._node = node
        self._cache = cache
        self._tagged = tagged
        self._runner = runner
        self._bases = BaseImages(library)
        self._reader = SourceReader(cache)
        self._exporter = Exporter(library, cache)

    async def build(
        self,
        request: BuildImage,
        on_event: Callable[[BuildEvent], None],
        *,
        drain: Callable[[], Awaitable[None]] = _never_wait,
        own_context: bool = False,
        files: ContextFiles | None = None,
        on_layers: Progress | None = None,
        networks: StepNetworks | None = None,
    ) -> str:
        """Build an image from a Dockerfile and return its id. Its progress goes to `on_event`.

        A step's output is read only after `drain` has returned.
        Set `own_context` if the build context is a private copy that this build may modify. Pass `files` if the context
        is a cached copy of a client's directory. Such a copy already lacks the files that `.dockerignore` excludes.
        `on_layers` gets the ids of images whose layers the result will have. Without `networks`, a step reaches
        the outside only in the node's network. Raises Invalid, naming the failed step.
        """
        library, request = self._library, _normalize(request)
        log = BuildLog(on_event, drain)
        options = await in_thread(read_options, request, self._node, library.access)
        registries = RegistryCache(library, self._cache, self._exporter, request, log.note)
        async with library.ownership.building() as protect, library.buildah.scratch("build") as scratch:
            contexts = BuildContexts(
                request=request, own=own_context, mirror=files, scratch=scratch, access=library.access
            )
            build_inputs = BuildInputs(
                library.store, self._bases, await contexts.fetch_main(), protect, log.note
            )
            plan = await build_inputs.plan()
            for warning in (*plan.warnings, *options.warnings):
                log.note(f"Warning: {warning}")
            inputs = await build_inputs.gather(plan)
            if request.no_cache:  # as in BuildKit, it also empties the build's cache mounts
                for cache_id in _cache_mount_ids(plan):
                    await self._cache.cache_mounts.discard(cache_id, request.batch)

            early = EarlyLayers(self._exporter, on_layers)
            downloads = Downloads(scratch, library.access)
            operations = Operations(self._cache, self._reader, downloads, self._runner, options, networks)
            layers = StepLayers(self._cache, registries, operations, log, request)
            with early.reporting_offers():
                async with early.storing():
                    result = await Executor(plan, inputs, layers, log, early).run()
                await self._cache.record_use(request, layers.used.values())
                image_id = await self._export(request, plan, inputs, result)
            await self._tagged.record(request.tags, layers.used.values())
            return image_id

    async def pull_bases(self, request: BuildImage, progress: Progress) -> StoredImage | None:
        """Pull the missing images of a build that has `dockerfile_inline`, which needs no context yet. Return the one
        that the result will be based on, if any."""
        library = self._library
        async with library.ownership.building() as protect, library.buildah.scratch("build") as scratch:
            contexts = BuildContexts(
                request=_normalize(request), own=False, mirror=None, scratch=scratch, access=library.access
            )
            inputs = BuildInputs(library.store, self._bases, contexts, protect, progress)
            base = (await inputs.plan()).shipped_stages[-1].base
            return await inputs.get_image(base) if isinstance(base, FromImage) else None

    async def _export(self, request: BuildImage, plan: Plan, inputs: Inputs, result: StageResult) -> str:
        platform = request.platforms[0] if request.platforms else None
        image = BuiltImage(base=result.base, history=result.history, stage=plan.target, platform=platform)
        image_id = await self._exporter.export(image, request.tags)
        await self._library.cache_use.record(
            request, [image_id, *(base.id for base in inputs.images.values())]
        )
        return image_id


def _cache_mount_ids(plan: Plan) -> set[str]:
    operations = [step.operation for stage in plan.stages.values() for step in stage.steps]
    runs = [operation for operation in operations if isinstance(operation, Run)]
    return {mount.id for run in runs for mount in run.mounts if isinstance(mount, CacheMount)}


def _normalize(request: BuildImage) -> BuildImage:
    """Return the request with a batch and its full platform. Raises Invalid for what would fail only at the end."""
    if len(request.platforms) > 1:
        raise Invalid(
            f"cannot build for several platforms at once ({', '.join(request.platforms)}): "
            "build one image per platform, each with its own tag"
        )
    for tag in request.tags:
        parse(tag)
    platforms = tuple(map(normal_platform, request.platforms))
    return replace(request, platforms=platforms, batch=request.batch or RandomIds().new_id())
