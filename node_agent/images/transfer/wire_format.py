"""The format of an image transfer between nodes: the image's manifests, then its files in buildah's `dir:` layout.

A node requests an image by the digest of its manifest or index. The store keeps layers unpacked, so an exported image
has a different manifest and digest than it had in the registry. To prove that it is the requested image, the sender
also sends the original manifests, and the receiver verifies that:

- one of these manifests has the requested digest;
- that manifest names the image's configuration (an index does so through one of its manifests);
- the digest of the configuration is the image's id;
- the layer digests listed in the configuration are those that buildah computed on import.

The receiver keeps the manifests, so that it finds the image by the requested digest and can send it to further nodes.

The receiver lists the layers that it already has, and the sender leaves them out. After an interrupted transfer, the
receiver also lists its partial layers, as `DIGEST@SIZE`. To resume such a layer at byte SIZE, the sender labels the
layer's first chunk `HEX@SIZE`, where HEX is the digest without `sha256:`. Without `@SIZE`, the receiver writes the file
from the beginning.
"""

import asyncio
import hashlib
import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from pathlib import Path

from node_agent.images.store.image_store import MANIFEST_LIMIT
from pyswarm.errors import Invalid

Piece = tuple[str, bytes]
"""One chunk of an image transfer: the name of a file, and the next bytes of that file."""

CHUNK = 256 * 1024
"""Bytes per piece that a manager relays."""
PROOF = "proof-"
"""The prefix of the file names under which an image's original manifests are sent. They prove that the image has the
requested digest.
"""
FROM_DEPLOY = b'{"pyswarm":"built by a deploy"}'
"""Sent after the manifests, as one more of them, if a deploy built the image."""
MAX_FILES = 1_000
_FILE = re.compile(r"[0-9a-f]{64}(?:@([0-9]{1,15}))?|manifest\.json|version|proof-[0-9]{1,3}")
_PARTIAL = re.compile(r"(sha256:[0-9a-f]{64})@([0-9]{1,15})")


def partial_layers(have: Iterable[str]) -> Mapping[str, int]:
    """Return the number of bytes already received of each partial layer, by digest."""
    return {found[1]: int(found[2]) for each in have if (found := _PARTIAL.fullmatch(each))}


class Download:
    """Writes an image that another node sends into a directory, over one or more attempts."""

    def __init__(self, target: Path) -> None:
        self._target = target
        self._sizes: dict[str, int] = {}

    @property
    def size(self) -> int:
        """The number of bytes that have arrived."""
        return sum(self._sizes.values())

    def have(self) -> Sequence[str]:
        """Return `DIGEST@SIZE` for each layer received so far, where SIZE is the number of bytes that have arrived. The
        next transfer attempt resumes each layer at that offset."""
        return [f"sha256:{name}@{size}" for name, size in self._sizes.items() if len(name) == 64 and size]

    async def receive(
        self, incoming: AsyncIterator[Piece], check: Callable[[Mapping[str, bytes]], None]
    ) -> Mapping[str, bytes]:
        """Write the image files that another node sends in one transfer attempt.

        The sender first sends the image's original manifests, to prove the image's digest. `check` is called with them
        before any file is written, and may raise to reject the image.

        Returns those manifests by digest. Raises Invalid for an unexpected file name.
        """
        proofs: dict[str, bytes] = {}
        started: set[str] = set()
        async for name, data in incoming:
            found = _FILE.fullmatch(name)
            if found is None:
                raise Invalid(f"the image transfer contains the unexpected file {name!r}")
            if len(proofs) + len(self._sizes) > MAX_FILES:
                raise Invalid(f"the image transfer contains more than {MAX_FILES} files")
            if name.startswith(PROOF):
                proofs[name] = proofs.get(name, b"") + data
                if len(proofs[name]) > MANIFEST_LIMIT:
                    raise Invalid(f"the image's manifest is too long: the limit is {MANIFEST_LIMIT} bytes")
                continue
            if not started:
                check(_by_digest(proofs.values()))
            name = name.partition("@")[0]
            offset = self._sizes[name] if name in started else int(found[1] or 0)
            if offset > self._sizes.get(name, 0):
                raise Invalid(
                    f"the image transfer resumes {name} at byte {offset}, but some earlier bytes have not arrived"
                )
            started.add(name)
            await asyncio.to_thread(_write, self._target / name, offset, data)
            self._sizes[name] = offset + len(data)
        return _by_digest(proofs.values())


def write_manifests(directory: Path, manifests: Mapping[str, bytes]) -> None:
    """Store the manifests that `Download.receive` returned beside the image's files."""
    for number, data in enumerate(manifests.values()):
        (directory / f"{PROOF}{number}").write_bytes(data)


def read_manifests(directory: Path) -> Mapping[str, bytes]:
    """Return the manifests that `write_manifests` stored, by digest. Raises Invalid unless the directory holds only
    the regular files of a transfer, because any node can write a backup."""
    paths = list(directory.iterdir())
    for path in paths:
        if not _FILE.fullmatch(path.name) or path.is_symlink() or not path.is_file():
            raise Invalid(f"the image's backup contains the unexpected file {path.name!r}")
    proofs = [path for path in paths if path.name.startswith(PROOF)]
    return _by_digest(path.read_bytes() for path in proofs if path.stat().st_size <= MANIFEST_LIMIT)


def _by_digest(manifests: Iterable[bytes]) -> Mapping[str, bytes]:
    return {f"sha256:{hashlib.sha256(data).hexdigest()}": data for data in manifests}


def _write(path: Path, offset: int, data: bytes) -> None:
    with path.open("ab") as file:
        if file.tell() != offset:
            file.truncate(offset)
        file.write(data)
