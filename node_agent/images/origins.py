"""The digests that registries have for images that are here: what docker shows as RepoDigests.

An image that was built, pushed, and pulled from two registries may have another manifest in each place, since layers
are compressed anew. Tools that look for newer images compare the digest of the registry that a name points to.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import cast

from node_agent.images.store import ImageStore, StoredImage
from pyswarm.images.references import Reference, familiar, parse


class Origins:
    """A small file beside the store: by image id and repository, the digest there."""

    def __init__(self, file: Path, store: ImageStore) -> None:
        self._file = file
        self._store = store

    def digests(self, image: StoredImage) -> Mapping[str, str]:
        """By each repository that the image is named after (or came from, without a name): the digest there, else the
        image's own."""
        known = self._read().get(image.id, {})
        repositories = dict.fromkeys([parse(familiar(name)).repository for name in image.names] or known)
        return {each: digest for each in repositories if (digest := known.get(each, image.digest))}

    def digest(self, image: StoredImage, wanted: Reference) -> str:
        """By which digest the image is known in the reference's repository."""
        return self._read().get(image.id, {}).get(wanted.repository, image.digest)

    def note(self, image_id: str, repository: str, digest: str) -> None:
        """Write down what was pulled or pushed; images that are not in the store any more are left out."""
        known = {image.id for image in self._store.images()}
        found = {id: digests for id, digests in self._read().items() if id in known}
        found[image_id] = {**found.get(image_id, {}), repository: digest}
        fresh = self._file.with_suffix(".new")
        fresh.write_text(json.dumps(found))
        fresh.replace(self._file)

    def _read(self) -> dict[str, dict[str, str]]:
        try:
            return cast("dict[str, dict[str, str]]", json.loads(self._file.read_bytes()))
        except (FileNotFoundError, ValueError):
            return {}
