"""Export an image for another node, straight from the store's files and without the layers that the other node has."""

from __future__ import annotations

import asyncio
import base64
import gzip
import json
import os
from collections.abc import AsyncGenerator, Collection, Generator, Iterator
from contextlib import closing
from pathlib import Path

from node_agent.images.library import Library
from node_agent.images.store import Layer
from node_agent.images.transfer import CHUNK, PROOF, Piece, directory_files
from pyswarm.errors import Fatal

_FILE_ENTRY = 1
"""In tar-split, the type of an entry that stands for a file's contents. The other type holds headers and padding."""


class Copies:
    def __init__(self, library: Library) -> None:
        self._library = library

    async def export(self, reference: str, have: Collection[str] = ()) -> AsyncGenerator[Piece]:
        """Yield a copy of an image in pieces, without the layers whose digests are in `have`.

        Raises NotFound if the image is not on this node."""
        store, image = self._library.store, self._library.get(reference)
        layers = store.layers_of(image)
        for number, manifest in enumerate(store.manifests(image).values()):
            yield f"{PROOF}{number}", manifest
        for name, data in directory_files(store.config_bytes(image), layers).items():
            for start in range(0, len(data), CHUNK):
                yield name, data[start : start + CHUNK]
        for layer in {layer.digest: layer for layer in layers if layer.digest not in have}.values():
            name, chunks = layer.digest.removeprefix("sha256:"), _chunks(layer)
            yield name, b""
            try:
                while data := await asyncio.to_thread(next, chunks, b""):
                    yield name, data
            except (OSError, ValueError, EOFError) as error:
                raise Fatal(f"cannot read layer {layer.digest} of image {reference}: {error}") from error


def _chunks(layer: Layer) -> Iterator[bytes]:
    """Yield a layer's archive in chunks of CHUNK bytes."""
    buffer = bytearray()
    with closing(_archive(layer)) as parts:
        for part in parts:
            buffer += part
            while len(buffer) >= CHUNK:
                yield bytes(buffer[:CHUNK])
                del buffer[:CHUNK]
    yield bytes(buffer)


def _archive(layer: Layer) -> Generator[bytes]:
    """Yield the exact bytes of the archive that a layer was unpacked from.

    The store keeps everything but the files' contents in tar-split format: one JSON object per line."""
    root = layer.directory.resolve()
    with gzip.open(layer.tar_split) as entries:
        for entry in map(json.loads, entries):
            if entry["type"] != _FILE_ENTRY:
                yield base64.b64decode(entry.get("payload") or "")
            elif entry.get("size"):
                name = entry.get("name") or os.fsdecode(base64.b64decode(entry["name_raw"]))
                path = Path(os.path.realpath(root / name.lstrip("/")))
                if not path.is_relative_to(root) or not path.is_file():
                    raise ValueError(f"{name} is not a file of the layer")
                with path.open("rb") as file:
                    yield from iter(lambda file=file: file.read(CHUNK), b"")
