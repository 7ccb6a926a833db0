"""Assigns names (tags) to images. A name belongs to one image, so assigning it removes it from any other.

The stored form of a name shows where the image came from: `localhost/app:1` if it was built in the cluster, and
`docker.io/library/app:1` if it came from Docker Hub. Users see both as `app:1`, so a store holds only one of the two
forms at a time.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from pathlib import Path

from node_agent.images.store.image_store import ImageStore, StoredImage
from node_agent.images.store.program import Buildah
from node_agent.threads import in_thread
from pyswarm.host import durable, json_records
from pyswarm.images.references import Reference, familiar, other_spelling
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import unbroken


class Names:
    """Assigns names (tags) to the images in one local image store, and moves names from one image to another."""

    def __init__(self, buildah: Buildah, store: ImageStore, clock: Clock, file: Path) -> None:
        self._buildah = buildah
        self._store = store
        self._clock = clock
        self._writing = asyncio.Lock()
        self._file = file
        """The file that records when a user assigned each name. If nodes have different images under one name, the most
        recent assignment wins.
        """

    async def give(self, image_id: str, name: str) -> None:
        """Give an image a name on a user's request. Any other image loses that name."""
        await self._tag(image_id, name)
        await self.given(name)

    async def given(self, *names: str) -> None:
        """Record the current time for image names (tags) that a user's command has just assigned.

        If nodes have different images under one name, the most recent assignment wins.
        """
        await self.settle(*names)
        async with self._writing:
            known = {
                name: named_at
                for name, named_at in (await in_thread(self._times)).items()
                if self._store.named(name) is not None
            }
            await unbroken(
                asyncio.to_thread(
                    durable.write,
                    self._file,
                    json.dumps({**known, **dict.fromkeys(names, self._clock.now())}).encode(),
                )
            )

    async def settle(self, *names: str) -> None:
        """Remove the names that users would see as duplicates of these newly assigned image names.

        For example, `localhost/app:1` and `docker.io/library/app:1` are both shown as `app:1`, so assigning one removes
        the other.
        """
        for name in names:
            image, other = self._store.named(name), other_spelling(name)
            if image is not None and self._store.named(other) is not None:
                # Move it to this image first: removing another image's only name would delete that image.
                await self._tag(image.id, other)
                await self._buildah.run("rmi", other)

    async def take_away(self, names: Sequence[str]) -> None:
        """Remove all the remaining names of an image, but keep the image.

        buildah deletes an image when its last name is removed. So the names are first moved to a new, empty image, and
        removed from that one.
        """
        container = (await self._buildah.run("from", "scratch")).strip()
        empty = (await self._buildah.run("commit", "--quiet", "--rm", container)).split()[-1]
        await self._buildah.run("tag", empty, *names)
        await self._buildah.run("rmi", *names)

    async def arrived(self, image_id: str, wanted: Reference, *, from_registry: bool) -> None:
        """Tag an image that was received from another node, unless the tag is already in use on this node."""
        if wanted.tag and not any(map(self._store.named, wanted.local_names)):
            await self._tag(image_id, stored_name(wanted, from_registry=from_registry))

    async def _tag(self, image_id: str, name: str) -> None:
        image = self._store.named(name)
        if image is None or image.id != image_id:
            await self._buildah.run("tag", image_id, name)

    def since(self, image: StoredImage, name: str) -> float:
        """Return the Unix time at which the image got this name, or its creation time if that is later."""
        return max(image.created, self._times().get(name, 0.0))

    def _times(self) -> Mapping[str, float]:
        return json_records.read(self._file, dict[str, float]) or {}


def stored_name(wanted: Reference, *, from_registry: bool) -> str:
    """Return the form in which to store a reference's tag. Only names on Docker Hub have two forms."""
    hub_name = other_spelling(wanted.made_name)
    return hub_name if from_registry and hub_name else wanted.made_name


def familiar_names(image: StoredImage) -> tuple[str, ...]:
    """Return an image's tags as Docker shows them."""
    return tuple(dict.fromkeys(familiar(name) for name in image.names if "@" not in name))


def made_here(image: StoredImage, wanted: Reference) -> bool:
    """Return whether the image got the reference's tag in the cluster, as opposed to from a registry."""
    name = wanted.made_name
    return name.startswith("localhost/") and name in image.names


def matching_names(image: StoredImage, reference: Reference) -> Sequence[str]:
    """Return the image's names that a reference matches."""
    if reference.digest:
        return [name for name in image.names if name == reference.pull_name]
    return [name for name in reference.local_names if name in image.names]
