"""Gets the layer of a step: from the node's cache, from a registry's, or by executing the step."""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial

from node_agent.images.builds.build_log import BuildLog
from node_agent.images.builds.export.registry_cache import RegistryCache
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Layer, Snapshot
from node_agent.images.builds.operations import Operations, Sources
from node_agent.images.builds.plan.steps import Operation, step_key
from pyswarm.api import BuildStep
from pyswarm.api.node_commands import BuildImage

MAX_CONCURRENT_STEPS = 4
"""The limit for one build, which shares its node with services."""


class StepLayers:
    """Belongs to one build."""

    def __init__(
        self,
        cache: LayerCache,
        registries: RegistryCache,
        operations: Operations,
        log: BuildLog,
        request: BuildImage,
    ) -> None:
        self._cache = cache
        self._registries = registries
        self._operations = operations
        self._log = log
        self._no_cache = request.no_cache
        self._batch = request.batch
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_STEPS)
        self.used: dict[str, Layer] = {}
        """The layers that the build has made or reused, by key."""

    async def get(self, operation: Operation, parent: Snapshot, sources: Sources, step: BuildStep) -> Layer:
        async with self._slots, AsyncExitStack() as locked:
            with self._log.starting_if_slow(step):
                inputs = await self._operations.hash_inputs(operation, sources)
                key = step_key(parent.identity, operation, inputs)
                await locked.enter_async_context(self._cache.lock(key))
                layer = await self._find(key, parent, operation, inputs)
            if layer is None:
                self._log.start(step)
                fill = partial(self._operations.apply, operation, parent, sources, self._log.output_of(step))
                layer = await self._cache.create(key, parent, fill, batch=self._batch)
                self._log.finish(step)
            else:
                self._log.finish_cached(step)
            self.used[key] = layer
        await self._registries.push(layer, parent, operation, inputs)
        return layer

    async def _find(
        self, key: str, parent: Snapshot, operation: Operation, inputs: Sequence[str]
    ) -> Layer | None:
        if key in self.used:  # two stages get the same layer, even if another build has replaced it
            return self.used[key]
        layer = await self._cache.find(key)
        if self._no_cache:
            return layer if layer and layer.batch == self._batch else None
        return layer or await self._registries.pull(key, parent, operation, inputs)
