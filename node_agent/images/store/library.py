"""The node's images: the store, their names, and their digests in registries."""

import asyncio
import json
from collections.abc import Collection, Sequence

from node_agent.images.store.auth import Credentials
from node_agent.images.store.cache_use import CacheUse
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.naming import Names
from node_agent.images.store.offers import Offers
from node_agent.images.store.origins import Origins
from node_agent.images.store.ownership import Ownership
from node_agent.images.store.program import Buildah
from node_agent.images.store.provenance import Provenance
from node_agent.images.store.registry import Registry
from node_agent.interfaces import Paths
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.host import durable, json_records
from pyswarm.images.access import RegistryAccess
from pyswarm.images.references import Reference, insecure, parse, tagged
from pyswarm.plumbing.clock import Clock


class Library:
    """The state that all operations on images share."""

    def __init__(self, paths: Paths, access: RegistryAccess, clock: Clock) -> None:
        self.buildah = Buildah(paths, access)
        self.auth_dir = paths.run / "auth"
        self.access = access
        self.clock = clock
        self.store = self.buildah.store
        self.names = Names(self.buildah, self.store, clock, self.buildah.conf / "named.json")
        self.origins = Origins(self.buildah.conf / "origins.json", self.store)
        self.offers = Offers()
        self._writing = asyncio.Lock()
        self._pulled_file = self.buildah.conf / "pulled.json"
        self.pull_times = json_records.read(self._pulled_file, dict[str, float]) or {}
        """The Unix time of the last pull of each reference."""
        self.provenance = Provenance(
            self.buildah.conf / "provenance.json", self.store, lambda: self.pull_times
        )
        self.cache_use = CacheUse(self.buildah.conf / "cache-use.json", self._image_ids, clock)
        self.ownership = Ownership(self.buildah.conf / "owners.json", self.store, clock)

    async def _image_ids(self) -> set[str]:
        return {image.id for image in self.store.images()}

    async def note_pull(self, reference: str) -> None:
        """Record that an image has just come from a registry, which allows its garbage collection."""
        async with self._writing:
            times = {name: time for name, time in self.pull_times.items() if self.store.find(name)}
            times[reference] = self.clock.now()
            image = self.store.find(reference)
            if image and image.digest:  # finds the image after its tag has moved
                times[f"{parse(reference).repository}@{image.digest}"] = times[reference]
            self.pull_times = times
            await in_thread(durable.write, self._pulled_file, json.dumps(times).encode())

    def get(self, reference: str) -> StoredImage:
        """Return an image of the store. Raises NotFound."""
        image = self.store.find(reference)
        if image is None:
            raise NoSuchObject("image", reference)
        return image

    def registry(self, reference: Reference, credentials: Credentials) -> Registry:
        return Registry(reference.registry_host, credentials, access=self.access)

    def tls(self, domain: str) -> Sequence[str]:
        return ("--tls-verify=false",) if insecure(domain, self.access.insecure) else ()

    def disk_use(self, ids: Collection[str] | None = None) -> int:
        """Return the size in bytes of all layers, or of the layers of the images with these ids."""
        images = [image for image in self.store.images() if ids is None or image.id in ids]
        return sum(self.store.layers(images).values())

    async def tag(self, source: str, target: str) -> None:
        """Give an image another name."""
        image, name = self.get(source), parse(target)
        if name.digest:
            raise Invalid(f"cannot tag {target}: a tag cannot carry a digest")
        await self.names.give(image.id, name.made_name)

    def digests_of(self, image_id: str, names: Sequence[str]) -> dict[str, str]:
        """Return the digest that pins each name to this image, even if the name has moved to another image."""
        image = self.store.find(f"sha256:{image_id.removeprefix('sha256:')}")
        if image is None:
            raise NoSuchObject("image", image_id)
        return {tagged(name): self.origins.digest(image, parse(name)) for name in names}

    def manifest_size(self, digest: str) -> int:
        """Return the size in bytes of a manifest in the store; 0 if it is not there."""
        image = self.store.find(digest)
        return len(self.store.manifests(image).get(digest, b"")) if image is not None else 0
