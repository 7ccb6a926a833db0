"""Export an image for another node, straight from the store's files and without the layers that the other node has."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterator
from contextlib import closing

from node_agent.images.store.image_files import directory_files, layer_archive
from node_agent.images.store.image_store import Layer
from node_agent.images.store.library import Library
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
        layers = self._library.store.layers_of(self._library.get(reference))
        return sum(layer.size for layer in layers if layer.digest not in have)

    async def export(
        self, reference: str, have: Collection[str] = (), chunk: int = CHUNK
    ) -> AsyncGenerator[Piece]:
        """Yield an image in the format of `node_agent.images.transfer.wire_format`, skipping the complete and partial
        layers that the receiver lists in `have`. A layer's pieces have about `chunk` bytes.

        Raises NotFound if the image is not on this node."""
        store, image = self._library.store, self._library.get(reference)
        layers, offsets = store.layers_of(image), partial_layers(have)
        marks = [FROM_DEPLOY] if self._library.ownership.is_from_deploy(image.id) else []
        marks.append(self._library.provenance.export(image))
        for number, manifest in enumerate([*(await in_thread(store.manifests, image)).values(), *marks]):
            yield f"{PROOF}{number}", manifest
        for name, data in directory_files(await in_thread(store.config_bytes, image), layers).items():
            for start in range(0, len(data), CHUNK):
                yield name, data[start : start + CHUNK]
        for layer in {layer.digest: layer for layer in layers if layer.digest not in have}.values():
            offset = min(offsets.get(layer.digest, 0), layer.size)
            name, chunks = layer.digest.removeprefix("sha256:"), _chunks(layer, offset, chunk)
            yield f"{name}@{offset}" if offset else name, b""
            try:
                while data := await self._next(chunks):
                    yield name, data
            except (OSError, ValueError, EOFError) as error:
                raise Fatal(f"cannot read layer {layer.digest} of image {reference}: {error}") from error

    async def _next(self, chunks: Iterator[bytes]) -> bytes:
        async with self._reading:
            return await asyncio.to_thread(next, chunks, b"")


def _chunks(layer: Layer, skipped: int, chunk: int) -> Iterator[bytes]:
    """Yield a layer's archive after its first `skipped` bytes, in chunks of about `chunk` bytes."""
    gathered, size = list[bytes](), 0
    with closing(layer_archive(layer)) as parts:
        for part in parts:
            gathered.append(part[skipped:])
            size, skipped = size + len(gathered[-1]), max(0, skipped - len(part))
            if size >= chunk:
                yield b"".join(gathered)
                gathered, size = [], 0
    yield b"".join(gathered)
