"""The format in which an image travels between nodes: its manifests, then the files of a `dir:` copy, in pieces.

A node asks for the digest of a manifest or of an index. A store keeps layers unpacked, so its copy of an image from a
registry has another manifest and digest. The original manifests are therefore sent too, and they prove what arrives:
one of them has the requested digest; it names the configuration (an index does so through a member); the image's id is
the digest of that configuration, which lists the digest of every unpacked layer; and buildah checks those on import.
The receiver keeps the manifests, so that it finds the image by that digest and can pass it on.

The receiver names the layers that it has, and the sender leaves those out. A node older than 0.3.0 sends them all.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from pathlib import Path

from node_agent.images.store import MANIFEST_LIMIT, Layer
from pyswarm.errors import Invalid

Piece = tuple[str, bytes]
"""A file's name and its next bytes."""

CHUNK = 256 * 1024
"""Bytes per piece."""
PROOF = "proof-"
"""The prefix of the names of the original manifests."""
_DOCKER = "application/vnd.docker."
MOST_FILES = 1_000
_FILE = re.compile(r"(?:[0-9a-f]{64}|manifest\.json|version|proof-[0-9]{1,3})\Z")


def directory_files(config: bytes, layers: Sequence[Layer]) -> Mapping[str, bytes]:
    """Return the files of a `dir:` copy other than its layers. buildah imports such a copy without the files of the
    layers that are already in its store."""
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


async def receive(
    arriving: AsyncIterator[Piece], target: Path, check: Callable[[Mapping[str, bytes]], None]
) -> Mapping[str, bytes]:
    """Write the files of a copy into `target` and return the manifests by their digests.

    `check` is given the manifests before any file is written, and may raise. Raises Invalid for unexpected files."""
    proofs: dict[str, bytes] = {}
    seen: set[str] = set()
    checked = False
    async for name, data in arriving:
        if not _FILE.match(name):
            raise Invalid(f"an image's copy has no file {name!r}")
        seen.add(name)
        if len(seen) > MOST_FILES:
            raise Invalid("an image's copy cannot have more than a thousand files")
        if name.startswith(PROOF):
            proofs[name] = proofs.get(name, b"") + data
            if len(proofs[name]) > MANIFEST_LIMIT:
                raise Invalid("the image's manifest is too long")
            continue
        if not checked:
            check(_by_digest(proofs.values()))
            checked = True
        await asyncio.to_thread(_append, target / name, data)
    return _by_digest(proofs.values())


def _by_digest(manifests: Iterable[bytes]) -> Mapping[str, bytes]:
    return {f"sha256:{hashlib.sha256(data).hexdigest()}": data for data in manifests}


def _append(path: Path, data: bytes) -> None:
    with path.open("ab") as file:
        file.write(data)
