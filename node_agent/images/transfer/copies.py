"""Export an image for another node, straight from the store's files and without the layers that the other node has."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Generator, Iterator
from contextlib import closing

from node_agent.images.store.image_files import directory_files, file_contents, layer_archive
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob
from node_agent.images.store.offers import Offer
from node_agent.images.transfer.wire_format import CHUNK, FROM_DEPLOY, PROOF, Piece, partial_layers
from node_agent.threads import in_thread
from pyswarm.errors import Fatal


class Copies:
    """Exports images from this node's image store, for transfer to other nodes."""

    def __init__(self, library: Library) -> None:
        self._library = library
        self._reading = asyncio.Lock()
        """Two threads that read small files fight over the GIL, and take twice as long as in turns."""

    def size(self, reference: str, have: Collection[str]) -> int:
        """Return the size of the layers whose digests are not in `have`. Raises NotFound."""
        offer = self._library.offers.find(reference)
        layers = offer.layers if offer else self._library.store.layers_of(self._library.get(reference))
        return sum(layer.size for layer in layers if layer.digest not in have)

    async def export(
        self, reference: str, have: Collection[str] = (), chunk: int = CHUNK
    ) -> AsyncGenerator[Piece]:
        """Yield an image in the format of `node_agent.images.transfer.wire_format`, skipping the complete and partial
        layers that the receiver lists in `have`. A layer's pieces have about `chunk` bytes.

        Raises NotFound if the image is neither in the store nor offered by a build."""
        if offer := self._library.offers.find(reference):
            config, layers = offer.config, offer.layers
            archives = {layer.digest: self._offered_archive(offer, layer) for layer in layers}
        else:
            store, image = self._library.store, self._library.get(reference)
            layers = store.layers_of(image)
            archives = {layer.digest: layer_archive(layer) for layer in layers}
            config = await in_thread(store.config_bytes, image)
            for number, manifest in enumerate(await self._proofs(image)):
                yield f"{PROOF}{number}", manifest
        for name, data in directory_files(config, layers).items():
            for start in range(0, len(data), CHUNK):
                yield name, data[start : start + CHUNK]
        offsets = partial_layers(have)
        sizes = {layer.digest: layer.size for layer in layers if layer.digest not in have}
        for digest, size in sizes.items():
            offset = min(offsets.get(digest, 0), size)
            name, chunks = digest.removeprefix("sha256:"), _chunks(archives[digest], offset, chunk)
            yield f"{name}@{offset}" if offset else name, b""
            try:
                while data := await self._next(chunks):
                    yield name, data
            except (OSError, ValueError, EOFError) as error:
                raise Fatal(f"cannot read layer {digest} of image {reference}: {error}") from error

    async def _proofs(self, image: StoredImage) -> list[bytes]:
        manifests = await in_thread(self._library.store.manifests, image)
        marks = [FROM_DEPLOY] if self._library.ownership.is_from_deploy(image.id) else []
        return [*manifests.values(), *marks, self._library.provenance.export(image)]

    def _offered_archive(self, offer: Offer, layer: Blob) -> Generator[bytes]:
        """Yield a layer's archive from the build's file, which stays readable once it is open, or from the store."""
        try:
            yield from file_contents(str(offer.directory / layer.digest.removeprefix("sha256:")), layer.size)
        except FileNotFoundError:
            if (stored := self._library.store.find_layer(layer.digest)) is None:
                raise
            yield from layer_archive(stored)

    async def _next(self, chunks: Iterator[bytes]) -> bytes:
        async with self._reading:
            return await asyncio.to_thread(next, chunks, b"")


def _chunks(archive: Generator[bytes], skipped: int, chunk: int) -> Iterator[bytes]:
    """Yield an archive after its first `skipped` bytes, in chunks of about `chunk` bytes."""
    gathered, size = list[bytes](), 0
    with closing(archive) as parts:
        for part in parts:
            gathered.append(part[skipped:])
            size, skipped = size + len(gathered[-1]), max(0, skipped - len(part))
            if size >= chunk:
                yield b"".join(gathered)
                gathered, size = [], 0
    yield b"".join(gathered)
