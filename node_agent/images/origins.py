"""The digests that the node's images have in registries, which Docker shows as RepoDigests.

An image may have a different manifest in the store and in each registry, because its layers are compressed again on
every push. Tools that check for newer images compare the digest in the registry that a name points to."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import cast

from node_agent.images.parsed_file import ParsedFile
from node_agent.images.store import ImageStore, StoredImage
from pyswarm.images.references import Reference, familiar, parse


class Origins:
    """A file next to the store that maps an image id and a repository to the digest there."""

    def __init__(self, file: Path, store: ImageStore) -> None:
        self._file = file
        self._store = store
        self._known = ParsedFile(file, _read)

    def digests(self, image: StoredImage) -> Mapping[str, str]:
        """Return the image's digest by repository: for the repositories of its tags or, if it has no tags, those that
        it came from. The store's own digest is used where none is recorded."""
        known = self._known.get().get(image.id, {})
        repositories = dict.fromkeys([parse(familiar(name)).repository for name in image.names] or known)
        return {each: digest for each in repositories if (digest := known.get(each, image.digest))}

    def digest(self, image: StoredImage, wanted: Reference) -> str:
        """Return the image's digest in the reference's repository."""
        return self._known.get().get(image.id, {}).get(wanted.repository, image.digest)

    def note(self, image_id: str, repository: str, digest: str) -> None:
        """Record a pull or a push, and forget images that have left the store."""
        known = {image.id for image in self._store.images()}
        found = {id: digests for id, digests in self._known.get().items() if id in known}
        found[image_id] = {**found.get(image_id, {}), repository: digest}
        temporary = self._file.with_suffix(".new")
        temporary.write_text(json.dumps(found))
        temporary.replace(self._file)
        self._known = ParsedFile(self._file, _read)  # the file's timestamp may not have changed


def _read(file: Path) -> dict[str, dict[str, str]]:
    try:
        return cast("dict[str, dict[str, str]]", json.loads(file.read_bytes()))
    except (FileNotFoundError, ValueError):
        return {}
