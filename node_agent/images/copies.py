"""Export an image for another node, straight from the store's files and without the layers that the other node has."""

from __future__ import annotations

import asyncio
import base64
import gzip
import json
import os
import stat
from collections.abc import AsyncGenerator, Collection, Generator, Iterator, Mapping
from contextlib import closing
from functools import cache

from node_agent.images.library import Library
from node_agent.images.store import Layer
from node_agent.images.transfer import CHUNK, FROM_DEPLOY, PROOF, Piece, directory_files, partial_layers
from node_agent.threads import in_thread
from pyswarm.errors import Fatal

FILE_ENTRY = 1
"""In tar-split, the type of an entry that stands for a file's contents. The other type holds headers and padding."""


class Copies:
    """Exports images from this node's image store, for transfer to other nodes."""

    def __init__(self, library: Library) -> None:
        self._library = library

    def size(self, reference: str, have: Collection[str]) -> int:
        """Return the size of the layers whose digests are not in `have`. Raises NotFound."""
        layers = self._library.store.layers_of(self._library.get(reference))
        return sum(layer.size for layer in layers if layer.digest not in have)

    async def export(self, reference: str, have: Collection[str] = ()) -> AsyncGenerator[Piece]:
        """Yield an image in the format of `node_agent.images.transfer`, skipping the complete and partial layers
        that the receiver lists in `have`.

        Raises NotFound if the image is not on this node."""
        store, image = self._library.store, self._library.get(reference)
        layers, offsets = store.layers_of(image), partial_layers(have)
        marks = [FROM_DEPLOY] if self._library.ownership.is_from_deploy(image.id) else []
        for number, manifest in enumerate([*(await in_thread(store.manifests, image)).values(), *marks]):
            yield f"{PROOF}{number}", manifest
        for name, data in directory_files(await in_thread(store.config_bytes, image), layers).items():
            for start in range(0, len(data), CHUNK):
                yield name, data[start : start + CHUNK]
        for layer in {layer.digest: layer for layer in layers if layer.digest not in have}.values():
            offset = min(offsets.get(layer.digest, 0), layer.size)
            name, chunks = layer.digest.removeprefix("sha256:"), _chunks(layer, offset)
            yield f"{name}@{offset}" if offset else name, b""
            try:
                while data := await asyncio.to_thread(next, chunks, b""):
                    yield name, data
            except (OSError, ValueError, EOFError) as error:
                raise Fatal(f"cannot read layer {layer.digest} of image {reference}: {error}") from error


def _chunks(layer: Layer, skipped: int) -> Iterator[bytes]:
    """Yield a layer's archive after its first `skipped` bytes, in chunks of about CHUNK bytes."""
    gathered, size = list[bytes](), 0
    with closing(layer_archive(layer)) as parts:
        for part in parts:
            gathered.append(part[skipped:])
            size, skipped = size + len(gathered[-1]), max(0, skipped - len(part))
            if size >= CHUNK:
                yield b"".join(gathered)
                gathered, size = [], 0
    yield b"".join(gathered)


def layer_archive(layer: Layer) -> Generator[bytes]:
    """Yield the exact bytes of the archive that a layer was unpacked from.

    The store keeps everything but the files' contents in tar-split format: one JSON object per line."""
    root = f"{layer.directory.resolve()}/"
    real_directory = cache(os.path.realpath)
    with gzip.open(layer.tar_split) as entries:
        for entry in map(json.loads, entries):
            if entry["type"] != FILE_ENTRY:
                yield base64.b64decode(entry.get("payload") or "")
            elif entry.get("size"):
                name = entry_name(entry)
                directory, _, base = f"{root}{name}".rpartition("/")
                path = f"{real_directory(directory)}/{base}"
                if not path.startswith(root) or not stat.S_ISREG(os.lstat(path).st_mode):
                    raise ValueError(f"{name} is not a regular file inside the image layer")
                yield from _contents(path, entry["size"])


def entry_name(entry: Mapping[str, str]) -> str:
    """Return the path in a tar-split entry, which is encoded if it is not UTF-8."""
    return entry.get("name") or os.fsdecode(base64.b64decode(entry.get("name_raw", "")))


def _contents(path: str, size: int) -> Iterator[bytes]:
    """Yield the contents of a file of known size in chunks. This uses `os.read` with the exact size, because for small
    files Python's `open` and a read of CHUNK bytes would take twice as long.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        while size and (data := os.read(descriptor, min(size, CHUNK))):
            size -= len(data)
            yield data
    finally:
        os.close(descriptor)
