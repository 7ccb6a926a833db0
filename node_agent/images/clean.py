"""Removing images: by name, those that nothing uses, and the oldest of them on a disk that fills up."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Sequence

from node_agent.images.library import Library
from node_agent.images.mounts import Holders
from node_agent.images.naming import meant
from node_agent.images.pull import Pulls
from node_agent.images.store import StoredImage
from pyswarm.docker.pruning import Chosen
from pyswarm.errors import Conflict, Invalid
from pyswarm.images.references import familiar, parse

_OLD_ENOUGH = 3600.0
DISK_FULL, DISK_ENOUGH = 0.85, 0.80
"""Parts of a disk: from the first on images are collected, until it is under the second (as kubelet has them)."""


class Cleaner:
    def __init__(self, library: Library, holders: Holders, pulls: Pulls) -> None:
        self._library = library
        self._holders = holders
        self._pulls = pulls

    async def remove(self, reference: str, *, force: bool = False, parents: bool = True) -> Sequence[str]:
        """Remove a name, and the image with its last name; Conflict while a task here uses it, but `force`
        takes the name. With `parents` those that have no name and no other child go with it. Returns lines as
        docker prints them."""
        image = self._library.get(reference)
        names = _named(image, reference)
        if force and not names and "@" in reference:  # other repositories' names stay
            repository = familiar(reference.partition("@")[0])
            names = [name for name in image.names if familiar(name).rpartition(":")[0] == repository]
        if names and len(image.names) > len(names):
            await self._library.buildah.run("rmi", *names)
            return [f"Untagged: {familiar(name)}" for name in names]
        if image.id in await self._holders.used():
            if force and names:
                await self._library.names.take_away(names)
                return [f"Untagged: {familiar(name)}" for name in names]
            raise Conflict(
                f"cannot remove image {reference}: a task on this node uses it; remove the service first"
            )
        if not names and len(image.names) > 1 and not force:
            raise Conflict(f"cannot remove image {reference}: it has several names; use --force")
        gone = await self._delete(image, parents=parents)
        return [
            *(f"Untagged: {familiar(name)}" for name in image.names),
            *(f"Deleted: sha256:{id}" for id in gone),
        ]

    async def _delete(self, image: StoredImage, *, parents: bool) -> Sequence[str]:
        """The ids of what is gone. buildah spares no parent but one with a name: so it has one meanwhile."""
        ancestors = self._library.store.ancestors(image)
        spare = "" if parents or not ancestors or ancestors[0].names else f"localhost/spared:{image.id}"
        if spare:
            await self._library.buildah.run("tag", ancestors[0].id, spare)
        try:
            await self._library.buildah.run("rmi", *(image.names or (image.id,)))
        finally:
            if spare:
                await self._library.names.take_away((spare,))
        left = {each.id for each in self._library.store.images()}
        return [image.id, *(each.id for each in ancestors if each.id not in left)]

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
        """Remove images without a name (with `all_images`, all) that no task here uses and that are not in
        `keep` (references or ids); and the steps of builds older than an hour. Only those that were made `before`
        that Unix time, have each of `labels` (`key` or `key=value`) and none of `without`. Returns the ids removed
        and the bytes freed. `steps`: nothing but those."""
        size = self._library.disk_use()
        used = await self._needed(keep)
        old = self._library.clock.now() - _OLD_ENOUGH
        doomed = [
            image
            for image in self._library.store.images()
            if image.id not in used
            and (image.cache or not steps)
            and _prunable(image, all_images, old)
            and (before is None or image.created < before)
            and self._labelled(image, labels, without)
        ]
        gone = [image.id for image in doomed if await self._try_remove(image)]
        return gone, max(0, size - self._library.disk_use())

    async def _needed(self, keep: Sequence[str]) -> Collection[str]:
        """Ids of the images that tasks here use, or that `keep` names."""
        kept = {image.id for image in map(self._library.store.find, keep) if image is not None}
        return kept.union(await self._holders.used())

    def _labelled(self, image: StoredImage, wanted: Sequence[str], unwanted: Sequence[str]) -> bool:
        if not wanted and not unwanted:
            return True
        labels = self._library.store.config(image).labels
        return Chosen(labels=tuple(wanted), without=tuple(unwanted)).takes(labels, image.created)

    async def collect(
        self, keep: Sequence[str] = (), full: Callable[[], float] | None = None
    ) -> Sequence[str]:
        """On a disk that fills up, remove images that a registry gave and that nothing here has used for an hour, those
        least recently used first, until there is room again; and old steps of builds before them. What was built
        in the cluster stays: nobody else may have it. Returns the ids removed. `full` tells what part of the disk
        is used."""
        full = full or self._full
        if full() < DISK_FULL:
            return []
        used = await self._needed(keep)
        gone: list[str] = []
        for image in self._collectable(used):
            if full() < DISK_ENOUGH:
                break
            if await self._try_remove(image):
                gone.append(image.id)
        return gone

    def _collectable(self, used: Collection[str]) -> Sequence[StoredImage]:
        old = self._library.clock.now() - _OLD_ENOUGH
        last: dict[str, float] = {}
        for reference, pulled in self._pulls.pull_times().items():
            image = self._library.store.find(reference)
            if image is not None:
                last[image.id] = max(
                    last.get(image.id, 0.0), pulled, self._holders.released.get(image.id, 0.0)
                )
        images = {image.id: image for image in self._library.store.images() if image.id not in used}
        steps = [image for image in images.values() if image.cache and image.created < old]
        pulled_ids = sorted((when, id) for id, when in last.items() if id in images and when < old)
        return [*steps, *(images[id] for _, id in pulled_ids)]

    def _full(self) -> float:
        """The part of the store's file system that is used, 0 to 1."""
        found = shutil.disk_usage(self._library.buildah.root if self._library.buildah.root.exists() else "/")
        return found.used / (found.used + found.free)

    async def _try_remove(self, image: StoredImage) -> bool:
        """By its names, never by --force: that would remove the working container that holds it too."""
        try:
            await self._library.buildah.run("rmi", *(image.names or (image.id,)))
        except Invalid:
            return False
        return True


def _named(image: StoredImage, reference: str) -> Sequence[str]:
    """The names of the image that a reference means; () when it means the image by id or digest."""
    try:
        return meant(image, parse(reference))
    except Invalid:
        return ()


def _prunable(image: StoredImage, all_images: bool, old: float) -> bool:
    if image.cache:
        return all_images or image.created < old
    return all_images or not image.names
