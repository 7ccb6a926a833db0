"""Recreates the files that a stored image was imported from: its metadata and the archives of its layers."""

import base64
import gzip
import hashlib
import json
import os
import stat
from collections.abc import Generator, Iterator, Mapping, Sequence
from functools import cache

from node_agent.images.store.image_store import Layer
from node_agent.images.store.manifests import Blob

FILE_ENTRY = 1
"""In tar-split, the type of an entry that stands for a file's contents. The other type holds headers and padding."""
_DOCKER = "application/vnd.docker."
_READ_SIZE = 256 * 1024


def directory_files(config: bytes, layers: Sequence[Layer | Blob]) -> Mapping[str, bytes]:
    """Return the metadata files of an image in buildah's `dir:` format, by file name: the version file, the manifest
    and the configuration.

    The layer files are not included. When buildah imports such a directory, it needs files only for the layers that are
    not yet in its store.
    """
    image_id = hashlib.sha256(config).hexdigest()
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{_DOCKER}distribution.manifest.v2+json",
        "config": {
            "mediaType": f"{_DOCKER}container.image.v1+json",
            "size": len(config),
            "digest": f"sha256:{image_id}",
        },
        "layers": [
            {"mediaType": f"{_DOCKER}image.rootfs.diff.tar", "size": layer.size, "digest": layer.digest}
            for layer in layers
        ],
    }
    return {
        "version": b"Directory Transport Version: 1.1\n",
        "manifest.json": json.dumps(manifest, separators=(",", ":")).encode(),
        image_id: config,
    }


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
                yield from file_contents(path, entry["size"])


def entry_name(entry: Mapping[str, str]) -> str:
    """Return the path in a tar-split entry, which is encoded if it is not UTF-8."""
    return entry.get("name") or os.fsdecode(base64.b64decode(entry.get("name_raw", "")))


def file_contents(path: str, size: int) -> Iterator[bytes]:
    """Yield the contents of a file of known size in chunks. This uses `os.read` with the exact size, because for small
    files Python's `open` and a read of _READ_SIZE bytes would take twice as long.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        while size and (data := os.read(descriptor, min(size, _READ_SIZE))):
            size -= len(data)
            yield data
    finally:
        os.close(descriptor)
