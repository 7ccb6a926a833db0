"""The digests that the node's images have in registries, which Docker shows as RepoDigests.

An image's manifest, and so its digest, may differ between the local store and each registry, because its layers are
compressed again on every push. The registry's digest is recorded because tools that check for image updates compare it
with the digest that the tag has in that registry now.
"""

import asyncio
import json
from collections.abc import Mapping
from pathlib import Path

from node_agent.images.store.image_store import ImageStore, StoredImage
from pyswarm.host import durable, json_records
from pyswarm.images.references import Reference, familiar, parse
from pyswarm.plumbing.concurrency import unbroken


class Origins:
    """Records the digest that each image has in each registry repository, in a file next to the image store."""

    def __init__(self, file: Path, store: ImageStore) -> None:
        self._file = file
        self._writing = asyncio.Lock()
        self._store = store
        self._known = json_records.read(file, dict[str, dict[str, str]]) or {}

    def digests(self, image: StoredImage) -> Mapping[str, str]:
        """Return the image's digest in each of its repositories.

        These are the repositories of its tags or, for an untagged image, those recorded for it by pulls and pushes. If
        no digest is recorded for a repository, the image's digest in the local store is used.
        """
        known = self._known.get(image.id, {})
        repositories = dict.fromkeys([parse(familiar(name)).repository for name in image.names] or known)
        return {each: digest for each in repositories if (digest := known.get(each, image.digest))}

    def digest(self, image: StoredImage, wanted: Reference) -> str:
        """Return the image's digest in the reference's repository."""
        return self._known.get(image.id, {}).get(wanted.repository, image.digest)

    async def note(self, image_id: str, repository: str, digest: str) -> None:
        """Record the digest that an image has in `repository`, after a pull or push. Also drop the records of deleted
        images."""
        async with self._writing:
            known = {image.id for image in self._store.images()}
            found = {id: digests for id, digests in self._known.items() if id in known}
            found[image_id] = {**found.get(image_id, {}), repository: digest}
            self._known = found
            await unbroken(asyncio.to_thread(durable.write, self._file, json.dumps(found).encode()))
