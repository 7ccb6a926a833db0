"""The leader's locks on volumes and backup repositories, and the work that holds them."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Literal

from pyswarm.objects import Volume
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.status.phrases import phrase

REPOSITORY_WAIT = 30.0
"""Seconds that a restore waits for the work that holds its repository."""


@dataclass(frozen=True, slots=True)
class Holder:
    work: Literal["backup", "verification", "pruning", "replication"]
    volume: Volume | None = None
    """None for work on images."""

    def describe(self) -> str:
        if self.volume is None:
            return f"the {self.work} of images"
        return phrase("the {} of volume {}", self.work, mention_name(self.volume))


Waiting = dict[str, Callable[[], Holder | None]]
"""By the name of each volume whose work is queued: a function that returns the work that it waits for now."""


class Locks:
    """One lock for each key, which is a volume's id or a backup repository."""

    def __init__(self) -> None:
        self._locks = defaultdict[str, asyncio.Lock](asyncio.Lock)
        self._holders: dict[str, Holder] = {}
        self._sharers = Counter[str]()

    def __getitem__(self, key: str) -> asyncio.Lock:
        """Return a lock for work that no user is told about."""
        return self._locks[key]

    def pass_on(self, keys: Iterable[str], holder: Holder) -> None:
        """Name the work that now uses locks which the caller holds."""
        self._holders.update(dict.fromkeys(keys, holder))

    @asynccontextmanager
    async def hold(self, keys: Iterable[str], holder: Holder) -> AsyncGenerator[None]:
        """Hold the keys' locks. They are acquired in sorted order to prevent deadlocks."""
        async with AsyncExitStack() as stack:
            for key in sorted(set(keys)):
                await stack.enter_async_context(self._locks[key])
                self._holders[key] = holder
                stack.callback(self._holders.pop, key)
            yield

    @asynccontextmanager
    async def share(self, repository: str) -> AsyncGenerator[None]:
        """Use a repository without delaying the later holders of its lock, who prune nothing meanwhile. This is for
        long work that only adds or reads, which restic allows beside other work."""
        async with self._locks[repository]:  # the present holder may be pruning
            self._sharers[repository] += 1
        try:
            yield
        finally:
            self._sharers[repository] -= 1

    @asynccontextmanager
    async def read(self, repository: str) -> AsyncGenerator[None]:
        """Share a repository for a restore, which goes ahead anyway after `REPOSITORY_WAIT`."""
        async with AsyncExitStack() as stack:
            await within(REPOSITORY_WAIT, stack.enter_async_context(self.share(repository)))
            yield

    def is_shared(self, repository: str) -> bool:
        return self._sharers[repository] > 0

    def list_backups(self) -> list[Holder]:
        return [holder for holder in self._holders.values() if holder.work == "backup"]

    def list_holders(self, keys: Iterable[str]) -> list[Holder]:
        return [self._holders[key] for key in keys if key in self._holders]
