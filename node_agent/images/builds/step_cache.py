"""pyswarm's own index of the build cache (layer cache). It maps a key, which covers all inputs of a build step, to the
image that the step produced.

The index exists because buildah's cache lookups are slow: buildah finds a cached COPY only after it has copied the
files again, and it mounts a container for every cached step.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Mapping
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.store.image_store import ImageStore
from pyswarm.concurrency import unbroken
from pyswarm.host import durable, json_records


class StepCache:
    def __init__(self, file: Path, store: ImageStore) -> None:
        self._file = file
        self._store = store
        self._writing = asyncio.Lock()
        self._known = json_records.read(file, dict[str, str]) or {}
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    def find(self, key: str) -> str:
        """Return the id of the cached image for the build step with this key. Returns "" if there is none, or if the
        image has been removed."""
        image_id = self._known.get(key, "")
        return image_id if image_id and self._store.has(image_id) else ""

    async def record(self, images: Mapping[str, str]) -> None:
        """Add `images`, a mapping from a build step's key to an image id, to the cache. Entries whose image is no
        longer in the image store are dropped."""
        kept = {image.id for image in self._store.images()}
        self._known = {key: id for key, id in {**self._known, **images}.items() if id in kept}
        async with self._writing:
            await unbroken(asyncio.to_thread(durable.write, self._file, json.dumps(self._known).encode()))

    async def generation(self, key: str, *, renew: bool) -> str | None:
        """Return a random id of the last run of a step with `--no-cache`, if any. `renew` starts such a run."""
        file = self._file.with_suffix(".generations")
        async with self._writing:
            generations = await asyncio.to_thread(json_records.read, file, dict[str, str]) or {}
            if renew:
                generations[key] = os.urandom(8).hex()
                await unbroken(asyncio.to_thread(durable.write, file, json.dumps(generations).encode()))
        return generations.get(key)

    def lock(self, key: str) -> asyncio.Lock:
        """Return the lock that keeps concurrent builds from running the same step twice."""
        return self._locks.setdefault(key, asyncio.Lock())
