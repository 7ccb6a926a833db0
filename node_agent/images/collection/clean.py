"""Remove images on request: by name, or when they are dangling or unused (`image prune`)."""

import math
from collections.abc import Collection, Sequence

from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.collection.cached_layers import CachedLayers
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.mounts import Holders
from node_agent.images.store.naming import matching_names
from pyswarm.docker.pruning import Chosen
from pyswarm.errors import Conflict, Fatal, Invalid
from pyswarm.images.references import familiar, parse

MIN_AGE = 3600.0


class Cleaner:
    """Removes images from a node's image store."""

    def __init__(
        self, library: Library, holders: Holders, directories: CacheDirectories, layers: CachedLayers
    ) -> None:
        self._layers = layers
        self._directories = directories
        self._library = library
        self._holders = holders

    async def remove(
        self, reference: str, *, force: bool = False, parents: bool = True, needed: Collection[str] = ()
    ) -> list[dict[str, str]]:
        """Remove a name (tag) from an image, and delete the image if it has no other name. Returns the steps in
        the form of Docker's API.

        If a task on this node uses the image, it cannot be deleted: this raises Conflict or, with `force`, removes only
        the name. With `parents`, unnamed parent images without other children are deleted too. Deleting an
        image whose id is `needed` raises Conflict.
        """
        image = self._library.get(reference)
        names = _matching_names(image, reference)
        if force and not names and "@" in reference:  # other repositories' names stay
            repository = familiar(reference.partition("@")[0])
            names = [name for name in image.names if familiar(name).rpartition(":")[0] == repository]
        if names and len(image.names) > len(names):
            await self._library.buildah.run("rmi", *names)
            return [{"Untagged": familiar(name)} for name in names]
        used_by_task = image.id in await self._holders.used()
        if force and names and (used_by_task or image.id in self._library.ownership.build_inputs()):
            await self._library.names.take_away(names)
            return [{"Untagged": familiar(name)} for name in names]
        if used_by_task:
            raise Conflict(
                f"cannot remove image {reference}: a task on this node uses it; remove the service first"
            )
        if not names and len(image.names) > 1 and not force:
            raise Conflict(f"cannot remove image {reference}: it has several names; use --force")
        if image.id in needed:
            raise Conflict(
                f"cannot remove image {reference}: the cluster needs it, and no manager can tell whether another node "
                "has a copy; use --force"
            )
        ancestors = () if parents else self._library.store.ancestors(image)
        gone = await self._delete(image, {ancestor.id for ancestor in ancestors})
        return [
            *({"Untagged": familiar(name)} for name in image.names),
            *({"Deleted": f"sha256:{id}"} for id in gone),
        ]

    async def _delete(self, image: StoredImage, keep: Collection[str]) -> Sequence[str]:
        """Delete an image and return the ids of all deleted images.

        buildah also deletes the image's ancestors, up to the first that has a name. So an unnamed ancestor whose id is
        in `keep` is given a temporary name to protect it.
        """
        build_inputs = self._library.ownership.build_inputs()
        if image.id in build_inputs:
            raise Conflict(f"cannot remove image {image.id[:12]}: a running build uses it")
        keep = build_inputs.union(keep)
        try:
            ancestors = self._library.store.ancestors(image)
        except Fatal:  # a damaged image must stay removable
            ancestors = ()
        kept = next((ancestor for ancestor in ancestors if ancestor.names or ancestor.id in keep), None)
        spare = ""
        if kept is not None and not kept.names:
            spare = f"localhost/spared:{image.id}"
            await self._library.buildah.run("tag", kept.id, spare)
        try:
            await self._library.buildah.run("rmi", *(image.names or (image.id,)))
        finally:
            if spare:
                await self._library.names.take_away((spare,))
        left = {each.id for each in self._library.store.images()}
        return [image.id, *(ancestor.id for ancestor in ancestors if ancestor.id not in left)]

    async def prune(
        self,
        *,
        all_images: bool = False,
        keep: Sequence[str] = (),
        before: float | None = None,
        labels: Sequence[str] = (),
        without: Sequence[str] = (),
        steps: bool = False,
    ) -> tuple[Sequence[str], int]:
        """Remove unused images and build cache. Returns the removed ids and the bytes freed.

        By default this removes unnamed images, and build cache older than an hour. `all_images` extends it to named
        images and all build cache; `steps` restricts it to build cache. Cache mounts, sandboxes and copies of build
        contexts count as build cache.

        An image is kept if a task on this node uses it or `keep` lists it (by reference or id). The other arguments are
        filters that an image must pass to be removed: it was created before the Unix time `before`, and it has all the
        labels in `labels` (`key` or `key=value`) and none of those in `without`.
        """
        size = self._library.disk_use()
        used = {image.id for image in map(self._library.store.find, keep) if image}
        used.update(await self._holders.used())
        old = self._library.clock.now() - MIN_AGE
        candidates = [
            image
            for image in self._library.store.images()
            if image.id not in used
            and (image.cache or not steps)
            and _prunable(image, all_images, old)
            and (before is None or image.created < before)
            and self._matches_labels(image, labels, without)
        ]
        gone = [image.id for image in candidates if await self._prune_image(image, used)]
        freed = max(0, size - self._library.disk_use())
        if not labels:
            unused_since = min(math.inf if all_images else old, math.inf if before is None else before)
            freed += await self._directories.prune(unused_since) + await self._layers.prune(unused_since)
        return gone, freed

    async def _prune_image(self, image: StoredImage, keep: Collection[str]) -> bool:
        """Try to delete an image, unless it is a step that a running build may need."""
        async with self._library.ownership.removing() as idle:
            return (idle or not image.cache) and await self.try_remove(image, keep)

    async def cache_size(self) -> tuple[int, int]:
        """Return the build cache's number of entries and its bytes, without the layers that other images have."""
        sizes = await self._directories.sizes() + await self._layers.sizes()
        steps = len(self._library.store.images()) - len(self._final_images())
        return steps + len(sizes), self._library.disk_use() - self.images_size() + sum(sizes)

    def images_size(self) -> int:
        """Return the bytes of the images that are not build cache."""
        return self._library.disk_use(self._final_images())

    def _final_images(self) -> set[str]:
        has_owner = self._library.ownership.has_owner
        return {image.id for image in self._library.store.images() if not image.cache or has_owner(image.id)}

    def _matches_labels(self, image: StoredImage, wanted: Sequence[str], unwanted: Sequence[str]) -> bool:
        if not wanted and not unwanted:
            return True
        labels = self._library.store.config(image).labels
        return Chosen(labels=tuple(wanted), without=tuple(unwanted)).takes(labels, image.created)

    async def try_remove(self, image: StoredImage, keep: Collection[str]) -> bool:
        """Try to delete an image by removing all its names, and return whether that succeeded.

        `buildah rmi --force` is never used, because it would also remove the buildah working container that keeps the
        image mounted for tasks.
        """
        try:
            await self._delete(image, keep)
        except Invalid, Conflict:
            return False
        return True


def _matching_names(image: StoredImage, reference: str) -> Sequence[str]:
    """Return the image's names that a reference matches; none if the reference is an id or a digest."""
    try:
        return matching_names(image, parse(reference))
    except Invalid:
        return ()


def _prunable(image: StoredImage, all_images: bool, old: float) -> bool:
    if image.cache:
        return all_images or image.created < old
    return all_images or not image.names
