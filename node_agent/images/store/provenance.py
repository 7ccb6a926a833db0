"""Records whether each of an image's digests comes from a registry, or was built or loaded in the cluster.

The record travels with the image, as one more document after its manifests in transfers, backups and archives."""

import asyncio
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from node_agent.images.store.image_store import ImageStore, StoredImage
from node_agent.images.store.manifests import looks_published
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import unbroken

Repositories = Mapping[str, Sequence[str]]
"""For each digest, the repositories that it was pulled from or pushed to. One that was made in the cluster has none."""


@dataclass(frozen=True, slots=True)
class _Document:
    pyswarm_provenance: Repositories


class Provenance:
    """The records of one store's images. `list_pulls` returns the references that this node has pulled."""

    def __init__(self, file: Path, store: ImageStore, list_pulls: Callable[[], Iterable[str]]) -> None:
        self._file = file
        self._store = store
        self._list_pulls = list_pulls
        self._writing = asyncio.Lock()
        self._records = json_records.read(file, dict[str, Repositories]) or {}
        self._loaded_file = file.with_name("loaded.json")
        self._loaded = set(json_records.read(self._loaded_file, list[str]) or ())
        """The ids of the images that came to this node in an archive, and that it has not pulled or pushed since. Their
        records describe the machine that saved them, which may reach registries that this cluster cannot."""

    def is_loaded(self, image: StoredImage) -> bool:
        return image.id in self._loaded

    def repositories(self, image: StoredImage) -> Repositories:
        """Return the image's record, completed from the node's pulls. A pull for a task writes no record."""
        pulled: dict[str, list[str]] = {}
        for reference in self._list_pulls():
            if (digest := reference.partition("@")[2]) in image.digests:
                pulled.setdefault(digest, []).append(parse(reference).repository)
        # The record wins: pulling a build that was pushed lists the build's own digest, which no registry has.
        return {**pulled, **self._records.get(image.id, {})}

    def is_from_registry(self, image: StoredImage, digest: str, manifest: bytes) -> bool:
        """Return whether the image's manifest with this digest is a registry's.

        Without a record, the manifest decides. Such an image can arrive at any time, in a backup or from a node."""
        repositories = self.repositories(image).get(digest)
        if repositories is None:
            return looks_published(manifest)
        return bool(repositories)

    def export(self, image: StoredImage) -> bytes:
        """Return the image's record as a document for `record_received`."""
        return json.dumps(asdict(_Document(self.repositories(image)))).encode()

    async def record_published(self, image_id: str, repository: str, digest: str) -> None:
        """Record that a registry has the image under this digest."""
        await self._add(image_id, {digest: [repository]})
        if image_id in self._loaded:
            await self._mark_loaded(image_id, is_loaded=False)

    async def record_loaded(self, image: StoredImage) -> None:
        """Record that an image came from an archive."""
        await self.record_made(image)
        await self._mark_loaded(image.id, is_loaded=True)

    async def _mark_loaded(self, image_id: str, *, is_loaded: bool) -> None:
        async with self._writing:
            others = set(filter(self._store.has, self._loaded)) - {image_id}
            self._loaded = others | {image_id} if is_loaded else others
            content = json.dumps(sorted(self._loaded)).encode()
            await unbroken(asyncio.to_thread(durable.write, self._loaded_file, content))

    async def record_made(self, image: StoredImage) -> None:
        """Record the result of a build or a load, unless it is an image that the node already knows."""
        if image.digest not in self.repositories(image):
            await self._add(image.id, {image.digest: []})

    async def record_received(self, image_id: str, documents: Iterable[bytes]) -> None:
        """Take over the record among the documents that arrived with an image, if there is one."""
        for data in documents:
            try:
                document = json_records.parse(data, _Document)
            except ValueError:  # one of the manifests
                continue
            await self._add(image_id, document.pyswarm_provenance)

    async def _add(self, image_id: str, added: Repositories) -> None:
        """Extend an image's record, and drop the records of deleted images."""
        async with self._writing:
            record = dict(self._records.get(image_id, {}))
            for digest, repositories in added.items():
                record[digest] = sorted({*record.get(digest, ()), *repositories})
            kept = {id: other for id, other in self._records.items() if self._store.has(id)}
            self._records = {**kept, image_id: record}
            await unbroken(asyncio.to_thread(durable.write, self._file, json.dumps(self._records).encode()))
