"""Records which images belong to deploys, and may therefore be removed once the cluster no longer needs them.

An image that a user has built, tagged or loaded belongs to that user for good. So does any image without a record."""

import asyncio
import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from node_agent.images.store.cache_use import CACHE_LIFETIME
from node_agent.images.store.image_store import ImageStore
from node_agent.images.store.operation_counter import OperationCounter
from pyswarm.api.node_commands import BuildImage
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import unbroken

BUILD_GRACE, COPY_GRACE = 6 * 3600.0, 60.0
"""Seconds for which a new build or copy is kept if the leader never lists it. Its deploy may still be running."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record:
    by_user: bool = False
    adopted: bool = False
    """A deploy built the image before it became a user's."""
    held_until: float = 0.0
    cache_for: str = ""
    """The repository whose newest build this is. The next build reuses its layers."""
    built_at: float = 0.0


class Ownership:
    def __init__(self, file: Path, store: ImageStore, clock: Clock) -> None:
        self._file = file
        self._records = json_records.read(file, dict[str, _Record]) or {}
        self._store = store
        self._clock = clock
        self._writing = asyncio.Lock()
        self._removal = asyncio.Lock()
        self.additions = OperationCounter()
        """The running builds, pulls, loads and transfers. Each may rely on any layer in the store."""
        self._build_inputs: dict[object, set[str]] = {}

    @asynccontextmanager
    async def adding(self) -> AsyncGenerator[None]:
        """Prevent garbage collection for the duration of the block."""
        async with self._removal:
            pass
        with self.additions:
            yield

    @asynccontextmanager
    async def building(self) -> AsyncGenerator[Callable[[str], None]]:
        """Like `adding`. Yields a function that takes the id of each image whose layers the build mounts."""
        build = object()
        self._build_inputs[build] = set()
        try:
            async with self.adding():
                yield self._build_inputs[build].add
        finally:
            del self._build_inputs[build]

    def build_inputs(self) -> set[str]:
        """Return the images that even a user cannot remove now. A step would see files vanish, and be cached so."""
        return {id for ids in self._build_inputs.values() for id in ids}

    @asynccontextmanager
    async def removing(self) -> AsyncGenerator[bool]:
        """Keep additions from starting, and yield whether none is running. Only then may the block remove anything."""
        async with self._removal:
            yield self.additions.idle.is_set()

    async def record_build(self, request: BuildImage, build: Callable[[], Awaitable[str]]) -> str:
        """Run a build, record the owner of its image, and return the image's id."""
        async with self.adding():
            existing = {image.id for image in self._store.images() if not image.cache}
            try:
                image_id = await build()
            except asyncio.CancelledError:  # the image may be there already, and would count as a user's
                await self._store.refresh()
                image = self._store.find(request.tags[0]) if request.tags else None
                if image and image.id not in existing and not self.has_owner(image.id):
                    await self._record_built(request, image.id, existed=False)
                raise
            await self._record_built(request, image_id, existed=image_id in existing)
            return image_id

    async def _record_built(self, request: BuildImage, image_id: str, *, existed: bool) -> None:
        if not request.for_deploy:
            await self.give_to_user([image_id])
        elif self.is_from_deploy(image_id) or not (existed or self.has_owner(image_id)):
            repository = parse(request.tags[0]).repository if request.tags else ""
            older = {
                id: replace(record, cache_for="")
                for id, record in self._records.items()
                if record.cache_for == repository
            }
            now = self._clock.now()
            newest = _Record(held_until=now + BUILD_GRACE, cache_for=repository, built_at=now)
            await self._update({**older, image_id: newest})

    async def record_copy(self, image_id: str) -> None:
        """Record the arrival of an image that a deploy built on another node."""
        await self._update({image_id: _Record(held_until=self._clock.now() + COPY_GRACE)})

    async def give_to_user(self, references: Iterable[str]) -> None:
        images = filter(None, map(self._store.find, references))
        await self._update(
            {image.id: _Record(by_user=True, adopted=self.was_built_by_deploy(image.id)) for image in images}
        )

    async def end_grace(self, ids: Iterable[str]) -> None:
        """Note that the leader knows these images, so that it decides from now on how long they stay."""
        await self._update(
            {id: replace(self._records[id], held_until=0.0) for id in ids if id in self._records}
        )

    async def end_caching(self, ids: Iterable[str]) -> None:
        """Stop keeping these images for their repositories' next builds."""
        await self._update(
            {id: replace(self._records[id], cache_for="") for id in ids if id in self._records}
        )

    async def release(self, prefixes: tuple[str, ...]) -> None:
        """Stop keeping the newest builds of the repositories whose names begin with one of `prefixes`."""
        await self._update(
            {id: _Record() for id, old in self._records.items() if old.cache_for.startswith(prefixes)}
        )

    def has_owner(self, image_id: str) -> bool:
        return image_id in self._records

    def is_from_user(self, image_id: str) -> bool:
        return image_id in self._records and self._records[image_id].by_user

    def is_from_deploy(self, image_id: str) -> bool:
        return image_id in self._records and not self._records[image_id].by_user

    def was_built_by_deploy(self, image_id: str) -> bool:
        return self.is_from_deploy(image_id) or self._records.get(image_id, _Record()).adopted

    def in_grace(self, image_id: str) -> bool:
        return image_id in self._records and self._records[image_id].held_until > self._clock.now()

    def obsolete(self, needed: Collection[str], cache_lifetime: float = CACHE_LIFETIME) -> list[str]:
        """Return the ids of the deploys' images that are not `needed`. A repository's newest build is included only
        after `cache_lifetime` seconds."""
        expired = self._clock.now() - cache_lifetime
        return [
            id
            for id, record in self._records.items()
            if not (record.by_user or (record.cache_for and record.built_at > expired) or id in needed)
            and self._store.has(id)
        ]

    async def _update(self, changes: Mapping[str, _Record]) -> None:
        if changes.items() <= self._records.items():
            return
        self._records.update(changes)
        for id in [id for id in self._records if not self._store.has(id)]:
            del self._records[id]
        async with self._writing:
            data = json.dumps({id: asdict(record) for id, record in self._records.items()}).encode()
            await unbroken(asyncio.to_thread(durable.write, self._file, data))
