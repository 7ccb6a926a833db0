"""Lists the layers that builds have packed, so that other nodes can fetch them while this node imports them."""

import hashlib
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from node_agent.images.store.manifests import Blob


@dataclass(frozen=True, slots=True)
class Offer:
    """An image that only holds layers, and is not in the store."""

    config: bytes
    layers: Sequence[Blob]
    directory: Path
    """Has the archives of the layers that the store lacks, named by digest. It is deleted after their import."""


class Offers:
    def __init__(self) -> None:
        self._offers: list[tuple[str, Offer]] = []

    @contextmanager
    def offering(self, offer: Offer) -> Generator[str]:
        """Yield the image id, as `sha256:...`, under which `find` returns the offer during the block."""
        image_id = f"sha256:{hashlib.sha256(offer.config).hexdigest()}"
        self._offers.append((image_id, offer))
        try:
            yield image_id
        finally:
            self._offers.remove((image_id, offer))

    def find(self, reference: str) -> Offer | None:
        return next((offer for image_id, offer in self._offers if image_id == reference), None)
