"""Decides which cached layers of build steps are removed together, and removes them while no build runs."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto

from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Layer
from node_agent.images.builds.layers.tagged_builds import TaggedBuilds
from node_agent.images.store.ownership import Ownership


class Relevance(IntEnum):
    """How likely the next build is to need a layer."""

    SUPERSEDED = auto()
    EARLIER_BUILD = auto()
    LATEST_BUILD = auto()


@dataclass(frozen=True, slots=True)
class LayerGroup:
    """The layers that one build was the last to use. There are far fewer groups than layers to choose from."""

    relevance: Relevance
    last_used: float
    ids: tuple[str, ...]

    def __str__(self) -> str:
        return f"{len(self.ids)} cached build steps"


class CachedLayers:
    def __init__(self, cache: LayerCache, tagged: TaggedBuilds, ownership: Ownership) -> None:
        self._cache = cache
        self._tagged = tagged
        self._ownership = ownership

    async def groups(self) -> list[LayerGroup]:
        layers, use = await self._cache.layers(), self._cache.use
        last_used = use.last_used()
        relevance = (
            dict.fromkeys(last_used, Relevance.SUPERSEDED)
            | dict.fromkeys(use.current() | self._tagged.layer_ids(), Relevance.EARLIER_BUILD)
            | dict.fromkeys(use.current(builds=1), Relevance.LATEST_BUILD)
        )
        return _group(layers, relevance, last_used)

    async def sizes(self) -> list[int]:
        return [await self._cache.size(id) for id in await self._cache.ids()]

    async def remove(self, group: LayerGroup) -> bool:
        """Delete a group unless a build is running, and return whether it was deleted."""
        async with self._ownership.removing() as idle:
            if idle:
                await self._cache.remove(group.ids)
            return idle

    async def remove_superseded(self) -> None:
        """Delete the layers that no recent build used, and those that no build can find."""
        async with self._ownership.removing() as idle:
            if idle:
                groups = await self.groups()
                await self._keep_only([group for group in groups if group.relevance > Relevance.SUPERSEDED])

    async def prune(self, before: float) -> int:
        """Delete the layers that were last used before a Unix time, and return the bytes freed."""
        sizes = {id: await self._cache.size(id) for id in await self._cache.ids()}
        async with self._ownership.removing() as idle:
            if not idle:
                return 0
            removed = await self._keep_only(
                [group for group in await self.groups() if group.last_used >= before]
            )
        return sum(sizes.get(id, 0) for id in removed)

    async def _keep_only(self, groups: Sequence[LayerGroup]) -> set[str]:
        others = await self._cache.ids() - {id for group in groups for id in group.ids}
        await self._cache.remove(others)
        return others


def _group(
    layers: Sequence[Layer], relevance: Mapping[str, Relevance], last_used: Mapping[str, float]
) -> list[LayerGroup]:
    """Group layers by their rank. A layer is useless without those below it, so they get at least its rank."""

    def rank(layer: Layer) -> tuple[Relevance, float]:
        # A layer without a recorded use is from a failed build, which is likely to be repeated.
        return relevance.get(layer.id, Relevance.LATEST_BUILD), last_used.get(layer.id, layer.created)

    ungrouped = {layer.id: layer for layer in layers}
    members = defaultdict[tuple[Relevance, float], list[str]](list)
    for top in sorted(layers, key=rank, reverse=True):
        id = top.id
        while id in ungrouped:
            members[rank(top)].append(id)
            id = ungrouped.pop(id).parent
    return [LayerGroup(*shared_rank, tuple(sorted(ids))) for shared_rank, ids in members.items()]
