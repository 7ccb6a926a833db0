"""Node commands that list, inspect, tag and remove the images in the node's store."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.collection.clean import Cleaner
from node_agent.images.collection.collector import Collector, ImageUsers
from node_agent.images.store.library import Library
from node_agent.images.store.listing import ImageSummary, Listing
from pyswarm.api import node_commands as ask


@dataclass(eq=False, repr=False)
class StoreCommands:
    _library: Library
    _listing: Listing
    _cleaner: Cleaner
    _collector: Collector
    _users: ImageUsers
    _tasks_per_image: Callable[[], Mapping[str, int]]
    """Returns the number of tasks that use each image id."""

    def handlers(self) -> Handlers:
        return {
            **on(ask.ListImages, self._list),
            **on(ask.InspectImage, self._inspect),
            **on(ask.ImageHistory, self._history),
            **on(ask.TagImage, self._tag),
            **on(ask.RemoveImages, self._remove),
            **on(ask.PruneImages, self._prune),
            **on(ask.CollectImages, self._collect),
        }

    async def _list(self, request: ask.ListImages, exchange: Exchange) -> list[ask.Struct]:
        images = await self._listing.list(all_images=request.all, users=request.users)
        counts = self._tasks_per_image()
        return [_summary(image, counts.get(image.id, image.containers)) for image in images]

    async def _inspect(self, request: ask.InspectImage, exchange: Exchange) -> ask.Struct:
        return dict(await self._listing.inspect(request.name))

    async def _history(self, request: ask.ImageHistory, exchange: Exchange) -> list[ask.Struct]:
        return list(await self._listing.history(request.name))

    async def _tag(self, request: ask.TagImage, exchange: Exchange) -> ask.Nothing:
        async with self._library.ownership.adding():
            await self._library.tag(request.source, request.target)
            await self._library.ownership.give_to_user([request.target])
        return {}

    async def _remove(self, request: ask.RemoveImages, exchange: Exchange) -> list[dict[str, str]]:
        await self._users.unmount_unused()
        rows: list[dict[str, str]] = []
        needed = self._collector.list_irreplaceable() if request.keep_needed else ()
        for reference in request.references:
            rows += await self._cleaner.remove(
                reference, force=request.force, parents=not request.keep_parents, needed=needed
            )
        return rows

    async def _prune(self, request: ask.PruneImages, exchange: Exchange) -> ask.PrunedImages:
        kept, holds = await self._collector.find_kept(request.holds or ())
        others = set(request.keep).difference(*(hold["images"] for hold in request.holds or ()))
        deleted, freed = await self._cleaner.prune(
            all_images=request.all or request.steps == "all",
            keep=[*(f"sha256:{id}" for id in kept), *others],
            before=request.before,
            labels=request.labels,
            without=request.without,
            steps=bool(request.steps),
        )
        return {"deleted": list(deleted), "reclaimed": freed, "kept": holds if request.all else []}

    async def _collect(self, request: ask.CollectImages, exchange: Exchange) -> ask.Collected:
        return {"remaining": await self._collector.remove_obsolete(request)}


def _summary(image: ImageSummary, containers: int) -> dict[str, Any]:
    return {
        "Id": f"sha256:{image.id}",
        "ParentId": image.parent,
        "RepoTags": list(image.names),
        "RepoDigests": list(image.digests),
        "Created": int(image.created),
        "Size": image.size,
        "SharedSize": image.shared,
        "Labels": dict(image.labels),
        "Containers": containers,
    }
