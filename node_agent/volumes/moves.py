"""The agent's part in moving volumes: to send one, to take one in beside what is there, and to put it in its place.

Beside a volume's `_data` there may be `sent`, notes on the passes that went out; `arriving`, a copy that comes in;
`received`, the number of the last pass that came whole; `copied`, the moment of which `_data` is a copy that nobody
here has written to since; `replaced`, the former `_data`, until it is removed or kept.

What takes the place of `_data` that are no such copy removes nothing: these are kept as a volume of their own. They may
be newer than what comes: of a node that was cut off while its services started elsewhere.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from node_agent.storage import mounts
from node_agent.volumes.backup import Repository, VolumeBackups
from node_agent.volumes.copies import COPIED, RECEIVED, WRITER
from node_agent.volumes.copy import (
    Piece,
    Still,
    VolumeReceiver,
    VolumeSender,
    clone_links,
    digest,
    digest_of_list,
    flush,
)
from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.volumes.peer_transfer import Direct, ExpectedTransfer, Target
from node_agent.volumes.store import LocalVolume, VolumeStore, check_name, is_empty, remove_tree
from pyswarm.clock import Clock
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Unavailable


class VolumeMoves:
    """Volumes that leave this node or come to it."""

    def __init__(self, root: Path, users: Callable[[str], Sequence[str]], clock: Clock) -> None:
        """`root` is the directory of the node's volumes; `users` gives the tasks here that have a volume."""
        self._root = root
        self._store = VolumeStore(root)
        self._backups = VolumeBackups(root)
        self._users = users
        self._clock = clock
        self.stillness: VolumeFreezer | None = None
        """Set when there is a worker."""
        self.direct: Direct | None = None
        """Set when the agent runs."""
        self._arriving = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """By volume: a pass that was broken off has ended before anything else is done to the copy."""

    async def send(
        self,
        name: str,
        number: str,
        since: str,
        still: FreezeHooks | None = None,
        *,
        to: Target | None = None,
    ) -> AsyncGenerator[Piece]:
        """A pass of a volume: see `VolumeSender`; with `still` of one moment. It comes in pieces when there is no
        straight way `to` the node that expects it. Raises NotFound."""
        data = self._store.attach(self._store.get(name))
        hold = None if still is None else self._hold(name, still)
        sender = VolumeSender(data, self._root / name / "sent")
        connection = None
        if to is not None and self.direct is not None:
            connection = await self.direct.reach(to, name, number)
        in_use = bool(self._users(name))
        if connection is None:
            async with aclosing(sender.send(number, since, hold, in_use=in_use)) as pieces:
                async for piece in pieces:
                    yield piece
        elif self.direct is not None:
            with connection, suppress(Unavailable):  # the other end says what it lacks
                async with sender.making(number, since, hold, in_use=in_use) as made:
                    await self.direct.send(connection, sender, made)

    def _hold(self, name: str, quieting: FreezeHooks) -> Still:
        if self.stillness is None:
            raise Unavailable("the agent is just starting")
        return partial(self.stillness.hold, name, quieting)

    async def back_up(
        self,
        repository: Repository,
        quieting: FreezeHooks,
        keep: Mapping[str, str],
        *,
        provisional: bool = False,
    ) -> str:
        """See `VolumeBackups.save`. Raises NotFound when the volume is not here."""
        data = self._store.attach(self._store.get(repository.volume))
        hold = self._hold(repository.volume, quieting)
        return await self._backups.save(repository, data, hold, keep, provisional=provisional)

    async def save(self, name: str, quieting: FreezeHooks) -> AsyncGenerator[bytes]:
        """The volume as it is at one moment, as a tar archive. Raises NotFound."""
        data = self._store.attach(self._store.get(name))
        async with aclosing(self._backups.archive(name, data, self._hold(name, quieting))) as pieces:
            async for piece in pieces:
                yield piece

    async def restore(self, repository: Repository, snapshot: str, number: str = "") -> str:
        """Fetch a backup, unless it was fetched under that `number`, and return its series. `settle` puts it in the
        volume's place."""
        home = self._root / check_name(repository.volume)
        received, mark = home / RECEIVED, f"restored {number}\n"
        async with self._arriving[repository.volume]:
            if number and received.exists() and received.read_text().startswith(mark):
                return received.read_text().removeprefix(mark)
            received.unlink(missing_ok=True)
            series = await self._backups.load(repository, snapshot, home / "arriving")
            await flush(self._root)
            received.write_text(mark + series)
            return series

    async def receive(self, name: str, number: str, since: str, pieces: AsyncIterator[Piece]) -> None:
        """Take in a pass. Raises Conflict when the one before it did not come whole."""
        async with self._receiving(name, number, since) as receiver:
            await receiver.receive(pieces, whole=not since)

    async def receive_from(
        self, node: str, name: str, number: str, since: str, pieces: AsyncGenerator[Piece]
    ) -> None:
        """The same over a connection with the node that has the volume, or in pieces if it has found no way."""
        assert self.direct is not None, "the agent runs"
        async with (
            self.direct.expect(ExpectedTransfer(node=node, name=name, number=number)) as arrival,
            self._receiving(name, number, since) as receiver,
            run_concurrently(anext(pieces, None)) as (first,),
        ):
            await until_first(first, arrival)
            if arrival.done():
                await receiver.prepare(whole=not since)
                await self.direct.take(arrival.result(), receiver)
            else:
                await receiver.receive(_with(first.result(), pieces), whole=not since)

    @asynccontextmanager
    async def _receiving(self, name: str, number: str, since: str) -> AsyncGenerator[VolumeReceiver]:
        async with self._arriving[name]:
            home = self._root / check_name(name)
            received = home / RECEIVED
            if since and (not received.exists() or received.read_text() != since):
                raise Conflict(f"volume {name}: the pass {since!r} did not arrive here: begin anew")
            received.unlink(missing_ok=True)
            home.mkdir(parents=True, exist_ok=True)
            arriving = home / "arriving"
            if since and not arriving.exists():  # the copy is the volume here already, and has to stay whole
                await clone_links(self._store.data(name), arriving)
            yield VolumeReceiver(arriving, home / "receiving")
            received.write_text(number)

    def _place(self, name: str) -> Path:
        """Where the copy is: beside the volume, until it has taken its place."""
        arriving = self._root / name / "arriving"
        return arriving if arriving.exists() else self._store.data(name)

    async def digest(self, name: str, *, arriving: bool = False, links: bool = True, of: str = "") -> str:
        """See `copy.digest`; or of what the pass `of` sent."""
        if of:
            return await digest_of_list(
                VolumeSender(self._store.data(name), self._root / name / "sent").list_of(of)
            )
        return await digest(self._place(name) if arriving else self._store.data(name), links=links)

    async def settle(self, name: str, labels: Mapping[str, str], copied: float = 0.0) -> str:
        """Put the copy in the place of what this node had under the name; `copied` is the moment that it is of, if the
        volume stays at home elsewhere. Returns the name under which is kept what was here, "" for nothing. Raises
        Conflict while a task here has it."""
        if users := self._users(name):
            raise Conflict(f"volume {name} is in use here by {', '.join(users)}")
        kept = await asyncio.to_thread(self._settle, name, labels, copied)
        await flush(self._root)  # the node that it comes from may be about to remove what it has
        return kept

    def _settle(self, name: str, labels: Mapping[str, str], copied: float) -> str:
        home = self._root / name
        data, arriving = home / "_data", home / "arriving"
        if not (home / RECEIVED).exists():  # of a pass that broke off, before the volume was used here
            remove_tree(arriving)
        kept = self._clear_replaced(name)  # of an attempt that broke off
        if arriving.exists() and data.exists():
            mounts.exchange(arriving, data)
            arriving.rename(home / "replaced")  # at once: another attempt would take it for the copy
            kept = self._clear_replaced(name) or kept
        elif arriving.exists():
            arriving.rename(data)
        if copied:
            (home / COPIED).write_text(str(copied))
        else:
            (home / COPIED).unlink(missing_ok=True)
        self._store.create(LocalVolume(name=name, labels=labels, created=self._clock.now()))
        return kept

    def _clear_replaced(self, name: str) -> str:
        """Remove what has made way for a copy, unless it was written here: then the name under which it is kept."""
        replaced = self._root / name / "replaced"
        if not replaced.exists():
            return ""
        if (self._root / name / COPIED).exists() or is_empty(replaced):
            remove_tree(replaced)
            return ""
        return self._keep(name, replaced)

    def _keep(self, name: str, data: Path) -> str:
        """Make a volume of its own of what was here."""
        moment = datetime.fromtimestamp(self._clock.now(), UTC)
        kept = f"{name[:200]}.kept-{moment:%Y%m%d-%H%M%S}"
        (self._root / kept).mkdir()
        data.rename(self._root / kept / "_data")
        with suppress(FileNotFoundError):  # nobody has written to it here
            (self._root / name / WRITER).rename(self._root / kept / WRITER)
        self._store.create(LocalVolume(name=kept, labels={KEPT_OF: name}, created=self._clock.now()))
        return kept

    async def discard(self, name: str) -> None:
        """Forget a move that came to nothing; the volume that was here before stays."""
        home = self._root / check_name(name)
        async with self._arriving[name]:
            for part in (RECEIVED, "sent", "receiving", "arriving"):
                await asyncio.to_thread(remove_tree, home / part)
            with suppress(OSError):
                home.rmdir()  # there was no volume


async def _with(first: Piece | None, rest: AsyncIterator[Piece]) -> AsyncGenerator[Piece]:
    if first is not None:
        yield first
        async for piece in rest:
            yield piece
