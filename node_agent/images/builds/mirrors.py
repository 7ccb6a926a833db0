"""Keeps a copy (a mirror) of each client's build context on the node, so that later builds send only changed files.

This is the node's side of the protocol in `pyswarm.images.context_listing`. A mirror's file listing is kept only in
memory. After a restart or an interrupted transfer it is read from the files again, so it always matches the disk, and
files that have already arrived are not sent twice."""

import asyncio
import json
import os
import re
import shutil
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from node_agent.images.builds.context_files import ContextFiles, read_listing
from node_agent.images.builds.mirror_update import MirrorUpdate, read_part
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, Unavailable
from pyswarm.images.context_listing import MAX_ENTRIES, Entry, part_digest, part_of, split
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import unbroken

MAX_MIRRORS = 32
MAX_IDLE = 7 * 86_400.0
"""Seconds after which an unused mirror is removed."""
_NAME = re.compile(r"[0-9a-f]{32}")
_PATHS_PER_MESSAGE = 500

Send = Callable[[bytes], Awaitable[None]]


@dataclass(slots=True)
class _Mirror:
    root: Path
    listing: dict[str, Entry] | None = None
    parts: list[dict[str, Entry]] = field(default_factory=list[dict[str, Entry]])
    digests: list[bytes] = field(default_factory=list[bytes])
    changing: asyncio.Lock = field(default_factory=asyncio.Lock)
    builds: int = 0
    """How many builds are reading the files."""
    build_ended: asyncio.Event = field(default_factory=asyncio.Event)
    users: int = 0
    """How many requests are using the mirror or waiting for it."""
    secret_digests: set[str] = field(default_factory=set[str])
    """The digests of the files to delete when the last request ends."""

    def load(self) -> None:
        self.root.mkdir(exist_ok=True)
        listing = read_listing(self.root)
        self.parts = split(listing)
        self.digests = [part_digest(part) for part in self.parts]
        self.listing = listing

    def delete_files(self, digests: Collection[str]) -> None:
        """Delete the files with these digests. The client sends them again for its next build. Blocking."""
        if not self.root.exists():
            return
        if self.listing is None:  # an update was interrupted
            self.load()
        listing = self.listing
        assert listing is not None
        paths = [path for path, entry in listing.items() if entry.digest in digests]
        self.listing = None
        for path in paths:
            (self.root / path).unlink()
            number = part_of(path)
            del listing[path], self.parts[number][path]
            self.digests[number] = part_digest(self.parts[number])
        self.listing = listing


class Mirrors:
    """Manages this node's copies (mirrors) of clients' build contexts, which let later builds send only changed
    files."""

    def __init__(self, directory: Path, clock: Clock) -> None:
        self.directory = directory
        self._clock = clock
        self._mirrors: dict[str, _Mirror] = {}
        """The least recently used comes first."""

    @asynccontextmanager
    async def updated(
        self, name: str, send: Send, messages: AsyncIterator[bytes], secret_digests: Collection[str] = ()
    ) -> AsyncGenerator[ContextFiles]:
        """Update the node's copy of a build context (a mirror) to match a client's files, and keep it unchanged while
        the block runs. Concurrent builds with identical files share the mirror; a build with different files waits
        until they finish. Files with `secret_digests` stay only while the mirror is in use.
        """
        if not _NAME.fullmatch(name):
            raise Invalid(
                f"invalid build context id {name!r} in the argument `mirror`: use 32 hexadecimal digits"
            )
        await in_thread(self.directory.mkdir, parents=True, exist_ok=True, mode=0o700)
        async with self._using(name) as mirror:
            mirror.secret_digests.update(secret_digests)
            async with mirror.changing:
                try:
                    listing = await self._update(mirror, send, messages)
                except OSError as error:
                    raise Unavailable(f"cannot store the build context on the node: {error}") from error
                await in_thread(os.utime, mirror.root, (self._clock.now(), self._clock.now()))
                mirror.builds += 1
            try:
                yield ContextFiles(mirror.root, listing)
            finally:
                mirror.builds -= 1
                mirror.build_ended.set()
        await self.prune(self._clock.now() - MAX_IDLE)

    @asynccontextmanager
    async def _using(self, name: str) -> AsyncGenerator[_Mirror]:
        mirror = self._mirrors[name] = self._mirrors.pop(name, None) or _Mirror(self.directory / name)
        mirror.users += 1
        try:
            yield mirror
        finally:
            await unbroken(self._release(mirror))

    async def _release(self, mirror: _Mirror) -> None:
        try:
            if mirror.users == 1 and mirror.secret_digests:
                async with (
                    mirror.changing
                ):  # a request that arrives meanwhile waits, and adds its own digests
                    digests, mirror.secret_digests = mirror.secret_digests, set()
                    await asyncio.to_thread(mirror.delete_files, digests)
        finally:
            mirror.users -= 1
            self._forget_listings()

    def _forget_listings(self) -> None:
        """Limit the memory used by the file listings of cached build contexts to MAX_ENTRIES entries in total.

        The least recently used listings are dropped first. A listing that a build is using is kept.
        """
        entries = 0
        for name, mirror in reversed(list(self._mirrors.items())):
            entries += len(mirror.listing or ())
            if not mirror.users and (entries > MAX_ENTRIES or mirror.listing is None):
                del self._mirrors[name]

    async def _update(self, mirror: _Mirror, send: Send, messages: AsyncIterator[bytes]) -> dict[str, Entry]:
        if mirror.listing is None:
            await unbroken(asyncio.to_thread(mirror.load))
        assert mirror.listing is not None
        await send(b"".join(mirror.digests))
        parts, changed, size = list(mirror.parts), set[int](), 0
        while message := await anext(messages):
            number, part = read_part(message)
            parts[number], size = part, size + len(part)
            changed.add(number)
            if size > MAX_ENTRIES:
                raise Invalid(
                    f"the build context has more than {MAX_ENTRIES} files: exclude some in .dockerignore"
                )
        if not changed:
            await send(b"")
            await anext(messages)
            return mirror.listing
        update = await asyncio.to_thread(MirrorUpdate, mirror.root, mirror.listing, parts)
        while mirror.builds:
            mirror.build_ended.clear()
            await mirror.build_ended.wait()
        mirror.listing = None
        with closing(update):
            for start in range(0, len(update.wanted), _PATHS_PER_MESSAGE):
                await send(json.dumps(update.wanted[start : start + _PATHS_PER_MESSAGE]).encode())
            await send(b"")
            await unbroken(asyncio.to_thread(update.begin))
            while message := await anext(messages):
                await unbroken(asyncio.to_thread(update.write, message))
            listing = await unbroken(asyncio.to_thread(update.finish))
        if update.as_listed:
            digests = await asyncio.to_thread(
                lambda: {number: part_digest(parts[number]) for number in changed}
            )
            mirror.digests = [digests.get(number, digest) for number, digest in enumerate(mirror.digests)]
            mirror.parts, mirror.listing = parts, listing
        return listing

    async def prune(self, before: float) -> None:
        """Delete the cached build contexts (mirrors) that were last used before the Unix time `before`.

        Older mirrors are also deleted if there are more than MAX_MIRRORS. Mirrors in use are neither counted nor
        deleted.
        """
        newest_first = [
            (used, name)
            for used, name in sorted(await in_thread(self._last_uses), reverse=True)
            if name not in self._mirrors or not self._mirrors[name].users
        ]
        for number, (used, name) in enumerate(newest_first):
            if used < before or number >= MAX_MIRRORS:
                await self.remove(name)

    def _last_uses(self) -> list[tuple[float, str]]:
        uses: list[tuple[float, str]] = []
        for root in self.directory.glob("*"):
            with suppress(FileNotFoundError):  # removed meanwhile
                uses.append((root.stat().st_mtime, root.name))
        return uses

    async def remove(self, name: str) -> bool:
        """Delete a mirror unless it is in use, and return whether it was deleted."""
        if not _NAME.fullmatch(name):
            return False
        async with self._using(name) as mirror:
            if mirror.users > 1:
                return False
            async with mirror.changing:
                mirror.listing = None
                await unbroken(asyncio.to_thread(shutil.rmtree, mirror.root, ignore_errors=True))
        return True
