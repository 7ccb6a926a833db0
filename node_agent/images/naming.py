"""The names of images: who writes one takes it from every other image.

What was made in the cluster is named `localhost/app:1`, what Docker Hub gave `docker.io/library/app:1`, so that it is
known whether a registry has it. To people both are `app:1`; therefore a store has one of the two.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import cast

from node_agent.images.manifests import is_from_registry
from node_agent.images.program import Buildah
from node_agent.images.store import ImageStore, StoredImage
from pyswarm.clock import Clock
from pyswarm.images.references import Reference, familiar, other_spelling


class Names:
    """Gives and moves the names in one store."""

    def __init__(self, buildah: Buildah, store: ImageStore, clock: Clock, file: Path) -> None:
        self._buildah = buildah
        self._store = store
        self._clock = clock
        self._file = file
        """When somebody named an image here, by the name: of several nodes the last word counts."""

    async def give(self, image_id: str, name: str) -> None:
        """Name an image as somebody has asked; whatever had the name has lost it."""
        await self._tag(image_id, name)
        await self.given(name)

    async def given(self, *names: str) -> None:
        """After a command named images so."""
        await self.settle(*names)
        known = {name: when for name, when in self._times().items() if self._store.named(name) is not None}
        fresh = self._file.with_suffix(".new")
        fresh.write_text(json.dumps({**known, **dict.fromkeys(names, self._clock.now())}))
        fresh.replace(self._file)

    async def settle(self, *names: str) -> None:
        """After names were written: take their other spellings out of the store."""
        for name in names:
            image, other = self._store.named(name), other_spelling(name)
            if image is not None and self._store.named(other) is not None:
                # To the same image first: with its only name an image would be removed, too.
                await self._tag(image.id, other)
                await self._buildah.run("rmi", other)

    async def take_away(self, names: Sequence[str]) -> None:
        """Leave an image without its last names. buildah would remove it with them: so an empty one gets them first."""
        container = (await self._buildah.run("from", "scratch")).strip()
        empty = (await self._buildah.run("commit", "--quiet", "--rm", container)).split()[-1]
        await self._buildah.run("tag", empty, *names)
        await self._buildah.run("rmi", *names)

    async def arrived(self, image_id: str, wanted: Reference, manifest: bytes) -> None:
        """Name a copy that another node gave by this manifest, unless the name means something here."""
        if wanted.tag and not any(map(self._store.named, wanted.local_names)):
            made = wanted.made_name
            # What a registry has is compressed, what a store keeps is not.
            await self._tag(image_id, (is_from_registry(manifest) and other_spelling(made)) or made)

    async def _tag(self, image_id: str, name: str) -> None:
        image = self._store.named(name)
        if image is None or image.id != image_id:
            await self._buildah.run("tag", image_id, name)

    def since(self, image: StoredImage, name: str) -> float:
        """Since when the name means the image, as far as it is known here."""
        return max(image.created, self._times().get(name, 0.0))

    def _times(self) -> Mapping[str, float]:
        try:
            return cast("Mapping[str, float]", json.loads(self._file.read_bytes()))
        except (FileNotFoundError, ValueError):
            return {}


def familiar_names(image: StoredImage) -> tuple[str, ...]:
    """An image's tags as docker shows them."""
    return tuple(dict.fromkeys(familiar(name) for name in image.names if "@" not in name))


def made_here(image: StoredImage, wanted: Reference, manifests: Mapping[str, bytes] | None = None) -> bool:
    """Whether the reference means the image as something that was made in the cluster, not had from a registry. A
    digest says so itself, with the image's manifests at hand."""
    if wanted.digest and manifests is not None:
        return wanted.digest in manifests and not is_from_registry(manifests[wanted.digest])
    name = wanted.made_name
    return name.startswith("localhost/") and name in image.names


def meant(image: StoredImage, reference: Reference) -> Sequence[str]:
    """The image's names that a reference means."""
    if reference.digest:
        return [name for name in image.names if name == reference.pull_name]
    return [name for name in reference.local_names if name in image.names]
