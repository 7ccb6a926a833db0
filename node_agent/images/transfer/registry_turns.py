"""Keeps concurrent pulls from downloading the same layer: a pull waits until earlier ones have stored what it shares
with them."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import cache, partial

from node_agent.images.store.auth import Credentials
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import layers_in, members_of
from node_agent.images.store.platforms import node_platform, normal_platform
from node_agent.images.store.registry import Registry
from pyswarm.errors import PyswarmError
from pyswarm.images.references import HUB_DOMAIN, Reference, parse
from pyswarm.plumbing.concurrency import within

_MIN_SIZE = 64 * 1024
"""Smaller layers are not worth waiting for. Unrelated images often share an empty one."""
_PAUSE = 0.25


@dataclass(frozen=True, slots=True, eq=False)
class _Pull:
    domain: str
    layers: Callable[[], set[str]]
    """Asks the registry on the first call, and blocks."""
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class RegistryTurns:
    def __init__(self, library: Library) -> None:
        self._library = library
        self._pulls: list[_Pull] = []

    @asynccontextmanager
    async def turn(self, wanted: Reference, credentials: Credentials, platform: str) -> AsyncGenerator[None]:
        """Wait for the earlier pulls that share layers with this one, which runs in the `with` block.

        The registry gets further requests only if pulls from it overlap."""
        registry = self._library.registry(wanted, credentials)
        pull = _Pull(wanted.domain, cache(partial(_layers, registry, wanted, platform)))
        earlier = [other for other in self._pulls if other.domain == pull.domain]
        self._pulls.append(pull)
        try:
            for other in earlier:
                await self._wait_for(other, pull)
            yield
        finally:
            self._pulls.remove(pull)
            pull.ended.set()

    async def _wait_for(self, other: _Pull, pull: _Pull) -> None:
        if other.ended.is_set():
            return
        shared = await asyncio.to_thread(lambda: pull.layers() & other.layers())
        while shared - self._library.store.blob_digests() and not await within(_PAUSE, other.ended.wait()):
            await self._library.store.refresh()


def _layers(registry: Registry, wanted: Reference, platform: str) -> set[str]:
    """Return the digests of an image's layers, or none if the registry does not tell.

    Docker Hub counts each download of a manifest against its rate limit. So its images are assumed to share a layer if
    they have the same owner, or are versions of the same official image."""
    if wanted.domain == HUB_DOMAIN:
        return {wanted.path.removeprefix("library/").partition("/")[0]}
    system = normal_platform(platform or node_platform()).split("/")[:2]
    with suppress(PyswarmError):
        manifest = registry.manifest(wanted).data
        for digest, member in members_of(manifest).items():
            if [member.get("os"), member.get("architecture")] == system:
                manifest = registry.manifest(parse(f"{wanted.repository}@{digest}")).data
                break
        return {layer.digest for layer in layers_in(manifest) if layer.size >= _MIN_SIZE}
    return set()
