"""Records the layers of each tag's last build, which stay cached while the tag exists.

`CacheUse` counts builds by repository, because a tag may name a commit. But `app:web` and `app:worker` are different
services, and one whose layers had gone would get a new image, and restart, in every deploy."""

import asyncio
import json
from collections.abc import Iterable, Sequence
from pathlib import Path

from node_agent.images.builds.layers.snapshot import Layer
from node_agent.images.store.image_store import ImageStore
from node_agent.threads import in_thread
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse


class TaggedBuilds:
    def __init__(self, file: Path, store: ImageStore) -> None:
        self._file = file
        self._store = store
        self._ids_by_tag = json_records.read(file, dict[str, list[str]]) or {}
        self._writing = asyncio.Lock()

    async def record(self, tags: Sequence[str], layers: Iterable[Layer]) -> None:
        """Note the layers, of all stages, of the image that has just got these tags."""
        ids = sorted(layer.id for layer in layers)
        async with self._writing:
            updated = self._existing() | {parse(tag).made_name: ids for tag in tags}
            if updated != self._ids_by_tag:
                self._ids_by_tag = updated
                await in_thread(durable.write, self._file, json.dumps(updated).encode())

    def layer_ids(self) -> set[str]:
        return {id for ids in self._existing().values() for id in ids}

    def _existing(self) -> dict[str, list[str]]:
        return {tag: ids for tag, ids in self._ids_by_tag.items() if self._store.find(tag)}
