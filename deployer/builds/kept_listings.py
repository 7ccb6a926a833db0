"""Keeps the listings of build contexts between the deploys of a client that is told which files change."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from deployer.builds.context_sync import LocalContext

_Key = tuple[Path, str, tuple[tuple[str, Path], ...], frozenset[Path]]


@dataclass(frozen=True, slots=True)
class _Kept:
    context: LocalContext
    unwatched: set[str]
    changed: set[str] = field(default_factory=set[str])


class KeptListings:
    """An edited file is read again by itself. After any other change, its whole context is listed again."""

    def __init__(self, is_unwatched: Callable[[str], bool]) -> None:
        """`is_unwatched` selects the file names whose changes are not reported."""
        self._is_unwatched = is_unwatched
        self._kept: dict[_Key, _Kept] = {}
        self._listing = asyncio.Lock()

    def note(self, changed: Collection[str]) -> None:
        """Take the paths that have changed. Call this between two deploys, and `forget` if the rules of a
        `.dockerignore` have changed."""
        for kept in self._kept.values():
            kept.changed.update(changed)

    def forget(self) -> None:
        self._kept.clear()

    async def context(
        self, directory: Path, dockerfile: str, extra: Sequence[tuple[str, Path]], withheld: Collection[Path]
    ) -> LocalContext:
        key = directory.resolve(), dockerfile, tuple(extra), frozenset(withheld)
        async with self._listing:  # the builds of a project often share a context
            kept = self._kept.pop(key, None)
            context = kept and await asyncio.to_thread(kept.context.updated, kept.changed | kept.unwatched)
            if kept and context:
                self._kept[key] = _Kept(context, kept.unwatched)
            else:
                context = await asyncio.to_thread(LocalContext, directory, dockerfile, extra, withheld)
                self._kept[key] = _Kept(context, context.paths_named(self._is_unwatched))
            return context
