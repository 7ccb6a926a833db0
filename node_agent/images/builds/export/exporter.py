"""Imports the results of builds into the image store. Only the layers that the store lacks are packed."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Callable, Generator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.export import packing
from node_agent.images.builds.export.configuration import BuiltImage, equals_base, image_configuration
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Layer, Packed
from node_agent.images.store import held_layers
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.importing import import_image
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob
from node_agent.images.store.offers import Offer
from node_agent.threads import in_stoppable_thread
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import unbroken

MIN_OFFERED_SIZE = 4 * 1024 * 1024
"""A smaller layer is imported so quickly that fetching it apart from its image would only cost time."""

OfferListener = Callable[[Layer, str], None]
"""Takes a layer that has just been packed, and the id of an offered image that ends with it."""


class Exporter:
    """Shared by all builds of a node."""

    def __init__(self, library: Library, cache: LayerCache) -> None:
        self._library = library
        self._store = library.store
        self._cache = cache
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        self._holding = asyncio.Lock()
        self._listeners: list[OfferListener] = []

    @contextmanager
    def listening(self, listener: OfferListener) -> Generator[None]:
        """Report the offers of all builds during the block. Of the builds that share a layer, only one packs it."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    async def export(self, image: BuiltImage, tags: Sequence[str]) -> str:
        """Store and name an image, record its provenance, and return its id."""
        inherited = self._store.raw_config(image.base) if image.base else {}
        if image.base and equals_base(image, inherited):
            await self._name(image.base.id, tags)
            return image.base.id
        image_id = None
        try:
            async with self.packed(image.layers, self._blobs_of(image.base)) as (directory, archives):
                blobs = [*self._blobs_of(image.base), *archives.values()]
                digests = [blob.digest for blob in blobs]
                config = image_configuration(image, inherited, list(archives), digests)
                image_id = hashlib.sha256(config).hexdigest()
                await import_image(self._library, config, blobs, directory)
        except asyncio.CancelledError:
            # `Ownership` finds a cancelled build's image by its name. Without an owner, it would never be collected.
            if image_id and self._store.has(image_id):
                await unbroken(self._name(image_id, tags))
            raise
        await unbroken(self._name(image_id, tags))
        await held_layers.release(self._library, self._library.get(f"sha256:{image_id}"))
        return image_id

    async def hold(self, base: StoredImage | None, layers: Sequence[Layer]) -> str | None:
        """Store the lowest layers of an unfinished image. Return the id of an image with just these, if any."""
        async with self.packed(layers, self._blobs_of(base)) as (directory, archives), self._holding:
            blobs = [*self._blobs_of(base), *archives.values()]
            if not blobs:
                return None
            for image in (*filter(None, [base]), *held_layers.layer_images(self._library)):
                if self._blobs_of(image) == blobs:
                    return image.id
            return await held_layers.hold(self._library, blobs, directory)

    @asynccontextmanager
    async def packed(
        self, layers: Sequence[Layer], base: Sequence[Blob] | None = None
    ) -> AsyncGenerator[tuple[Path, Mapping[Layer, Blob]]]:
        """Yield a directory with the archives that the store lacks, and the archive of each layer that is not empty.

        The block should import them. Builds that need one of the same archives wait for it, instead of packing too.
        If `base` has all layers below them, large archives are offered to other nodes until the block ends."""
        async with self._library.buildah.scratch("export") as directory, AsyncExitStack() as locks:
            archives = await self._stored_archives(layers)
            missing = [layer for layer in layers if layer not in archives]
            for layer_id in sorted({layer.id for layer in missing}):  # in one order, to avoid deadlocks
                await locks.enter_async_context(self._locks.setdefault(layer_id, asyncio.Lock()))
            archives |= await self._stored_archives(missing)
            if archives.keys() >= set(missing):  # another build has imported them
                await locks.aclose()
            with ExitStack() as offers:
                blobs: dict[Layer, Blob] = {}
                for layer in layers:
                    blob = archives.get(layer) or await self._pack(layer, directory)
                    if blob != packing.EMPTY:
                        blobs[layer] = blob
                    if base is not None and layer not in archives and blob.size >= MIN_OFFERED_SIZE:
                        offers.enter_context(self._offering(layer, [*base, *blobs.values()], directory))
                yield directory, blobs

    @contextmanager
    def _offering(self, top: Layer, blobs: Sequence[Blob], directory: Path) -> Generator[None]:
        offer = Offer(held_layers.config_for(self._library, blobs), blobs, directory)
        with self._library.offers.offering(offer) as image_id:
            for listener in self._listeners:
                listener(top, image_id)
            yield

    async def _name(self, image_id: str, tags: Sequence[str]) -> None:
        image = self._library.get(f"sha256:{image_id}")
        await self._library.provenance.record_made(image)
        for tag in tags:
            await self._library.names.give(image_id, parse(tag).made_name)

    def _blobs_of(self, image: StoredImage | None) -> list[Blob]:
        return [Blob(layer.digest, layer.size) for layer in self._store.layers_of(image)] if image else []

    async def _stored_archives(self, layers: Sequence[Layer]) -> dict[Layer, Blob]:
        """Return the archives of those layers that need no packing."""
        stored = {packing.EMPTY.digest, *self._store.layer_digests()}
        archives: dict[Layer, Blob] = {}
        for layer in layers:
            packed = await self._cache.packed(layer)
            if packed and packed.digest in stored:
                archives[layer] = Blob(packed.digest, packed.size)
        return archives

    async def _pack(self, layer: Layer, directory: Path) -> Blob:
        archive = await in_stoppable_thread(partial(packing.pack, layer.directory, directory))
        await self._cache.note_packed(layer, Packed(*archive))
        return archive
