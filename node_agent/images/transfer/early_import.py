"""Imports the layers of a transfer that have arrived, while the others are on their way."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from node_agent.images.store import held_layers
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob, layers_in
from pyswarm.plumbing.concurrency import Background

MIN_SIZE = 16 * 1024 * 1024
"""Another run of buildah pays off only if this many bytes have arrived, and as many are still to come."""


class EarlyImport:
    """A failure here is harmless: the import of the whole image follows."""

    def __init__(self, library: Library, directory: Path) -> None:
        self._library = library
        self._directory = directory
        self._background = Background()
        self._importing: asyncio.Task[str] | None = None
        self._started: set[str] = set()
        self.layers: Sequence[Blob] = ()
        """The image's layers, which the sender lists before it sends them in order."""

    def note(self, name: str, data: bytes) -> None:
        """Follow the transfer. Call this with each piece, once the previous one has been written."""
        if name == "manifest.json":
            self.layers = layers_in(data)
        elif not data:  # a layer starts with an empty piece
            self._import_layers_below(f"sha256:{name}")
            self._started.add(f"sha256:{name}")

    def _import_layers_below(self, digest: str) -> None:
        digests = [layer.digest for layer in self.layers]
        if self._background or digest not in digests:
            return
        count = digests.index(digest)
        below, coming = self.missing(self.layers[:count]), self.missing(self.layers[count:])
        have_arrived = below.keys() <= self._started  # another transfer may be bringing some
        if have_arrived and min(sum(below.values()), sum(coming.values())) >= MIN_SIZE:
            holding = held_layers.hold(self._library, self.layers[:count], self._directory)
            self._importing = self._background.start(holding)

    def missing(self, layers: Sequence[Blob]) -> dict[str, int]:
        """Return the sizes of those layers that are not in the store, by digest."""
        stored = set(self._library.store.layer_digests())
        return {digest: size for digest, size in layers if digest not in stored}

    async def finish(self) -> None:
        if self._importing:
            await asyncio.wait({self._importing})

    async def aclose(self) -> None:
        await self._background.end()
