"""Records which images or layers recent builds used, to tell useful build cache from superseded build cache."""

import asyncio
import json
import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from pathlib import Path

from pyswarm.api.node_commands import BuildImage
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import unbroken

CACHE_LIFETIME = 30 * 86_400.0
"""Seconds after which unused build cache is removed."""
KEPT_BUILDS = 3
"""The number of a repository's builds whose steps stay cached."""


class CacheUse:
    def __init__(self, file: Path, list_ids: Callable[[], Awaitable[Collection[str]]], clock: Clock) -> None:
        """`list_ids` returns the ids that still exist. The others are forgotten."""
        self._file = file
        self._series = json_records.read(file, dict[str, dict[str, float]]) or {}
        """The time of the last use, by repository and id."""
        self._list_ids = list_ids
        self._clock = clock
        self._writing = asyncio.Lock()

    async def record(self, request: BuildImage, ids: Iterable[str]) -> None:
        """Note that a build has just made or reused these images or layers."""
        repository = parse(request.tags[0]).repository if request.tags else ""
        async with self._writing:
            existing = await self._list_ids()
            self._series.setdefault(repository, {}).update(dict.fromkeys(ids, self._clock.now()))
            for name, times in list(self._series.items()):
                self._series[name] = {id: used for id, used in times.items() if id in existing}
                if not self._series[name]:
                    del self._series[name]
            await unbroken(asyncio.to_thread(durable.write, self._file, json.dumps(self._series).encode()))

    def last_used(self) -> dict[str, float]:
        """Return the Unix time of each recorded id's last use."""
        uses = (use for times in self._series.values() for use in times.items())
        return dict(sorted(uses, key=lambda use: use[1]))

    def current(self, builds: int = KEPT_BUILDS) -> set[str]:
        """Return the ids that the last `builds` builds of a repository used, unless they have expired."""
        ids: set[str] = set()
        for times in filter(None, self._series.values()):
            since = max(sorted(set(times.values()))[-builds:][0], self._clock.now() - CACHE_LIFETIME)
            ids.update(id for id, used in times.items() if used >= since)
        return ids

    def used_since(self, results: Collection[str]) -> Iterator[str]:
        """Yield the ids that the builds of these images used, or later builds of their repositories."""
        for times in self._series.values():
            since = min((used for id, used in times.items() if id in results), default=math.inf)
            yield from (id for id, used in times.items() if used >= since)
