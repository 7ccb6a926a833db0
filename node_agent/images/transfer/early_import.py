"""Imports the layers of a transfer that have arrived, while the others are on their way."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

from node_agent.images.store import held_layers
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob, layers_in
from pyswarm.concurrency import Background

MIN_SIZE = 16 * 1024 * 1024
"""Another run of buildah pays off only if this many bytes have arrived, and as many are still to come."""


class EarlyImport:
    """A failure here is harmless: the import of the whole image follows."""

    def __init__(self, library: Library, directory: Path) -> None:
        self._library = library
        self._directory = directory
        self._background = Background()
        self._importing: asyncio.Task[str] | None = None
        self.layers: Sequence[Blob] = ()
        """The image's layers, which the sender lists before it sends them in order."""

    def note(self, name: str, data: bytes) -> None:
        """Follow the transfer. Call this with each piece, once the previous one has been written."""
        if name == "manifest.json":
            self.layers = layers_in(data)
        digests = () if data or self._background else [layer.digest for layer in self.layers]
        if f"sha256:{name}" in digests:  # a layer starts with an empty piece
            count = digests.index(f"sha256:{name}")
            arrived, coming = self.layers[:count], self.layers[count:]
            if min(sum(self.missing(arrived).values()), sum(self.missing(coming).values())) >= MIN_SIZE:
                self._importing = self._background.start(
                    held_layers.hold(self._library, arrived, self._directory)
                )

    def missing(self, layers: Sequence[Blob]) -> dict[str, int]:
        """Return the sizes of those layers that are not in the store, by digest."""
        stored = set(self._library.store.layer_digests())
        return {digest: size for digest, size in layers if digest not in stored}

    async def finish(self) -> None:
        if self._importing:
            await asyncio.wait({self._importing})

    async def aclose(self) -> None:
        await self._background.end()
