"""The format in which an image travels between nodes: its manifests, then the files of a `dir:` copy, in pieces.

A node asks for the digest of a manifest or of an index. A store keeps layers unpacked, so its copy of an image from a
registry has another manifest and digest. The original manifests are therefore sent too, and they prove what arrives:
one of them has the requested digest; it names the configuration (an index does so through a member); the image's id is
the digest of that configuration, which lists the digest of every unpacked layer; and buildah checks those on import.
The receiver keeps the manifests, so that it finds the image by that digest and can pass it on.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping
from pathlib import Path

from node_agent.images.store import MANIFEST_LIMIT
from pyswarm.errors import Invalid

Piece = tuple[str, bytes]
"""A file's name and its next bytes."""

CHUNK = 256 * 1024
"""Bytes per piece."""
PROOF = "proof-"
"""The prefix of the names of the original manifests."""
MOST_FILES = 1_000
_FILE = re.compile(r"(?:[0-9a-f]{64}|manifest\.json|version|proof-[0-9]{1,3})\Z")


async def pieces(copy: Path, manifests: Iterable[bytes]) -> AsyncGenerator[Piece]:
    """Yield the manifests, then the files of a `dir:` copy."""
    for number, manifest in enumerate(manifests):
        yield f"{PROOF}{number}", manifest
    for path in sorted(copy.iterdir()):
        with path.open("rb") as file:
            yield path.name, b""
            while data := await asyncio.to_thread(file.read, CHUNK):
                yield path.name, data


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
