"""The agent's part in moving volumes: to send one, to take one in beside what is there, and to put it in its place.

Beside a volume's `_data` there may be `sent`, notes on the passes that went out; `arriving`, a copy that comes in;
`received`, the number of the last pass that came whole; `copied`, the moment of which `_data` is a copy that nobody
here has written to since; `replaced`, the former `_data`, until it is removed or kept.

What takes the place of `_data` that are no such copy removes nothing: these are kept as a volume of their own. They may
be newer than what comes: of a node that was cut off while its services started elsewhere.
"""

from __future__ import annotations

import asyncio
import json
import logging
import subprocess
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, nullcontext, suppress
from datetime import UTC, datetime
from functools import partial
from itertools import chain
from pathlib import Path

from node_agent.storage import mounts
from node_agent.volumes import disk
from node_agent.volumes.backup import VolumeBackups
from node_agent.volumes.copies import COPIED, RECEIVED, WRITER
from node_agent.volumes.copy import (
    Pass,
    PassRequest,
    Piece,
    Still,
    VolumeReceiver,
    VolumeSender,
    clone_links,
    digest,
    digest_of_list,
    flush,
    snapshot,
)
from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.volumes.peer_transfer import Direct, ExpectedTransfer, Target
from node_agent.volumes.restic import Repository
from node_agent.volumes.store import LocalVolume, VolumeStore, check_name, is_empty, remove_tree
from node_agent.volumes.trash import Trash
from pyswarm.clock import Clock, RandomIds
from pyswarm.concurrency import run_concurrently, unbroken, until_first
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, PyswarmError, Unavailable

log = logging.getLogger(__name__)


class VolumeMoves:
    """Volumes that leave this node or come to it."""

    def __init__(
        self, root: Path, users: Callable[[str], Sequence[str]], clock: Clock, trash: Trash | None = None
    ) -> None:
        """`root` is the directory of the node's volumes; `users` gives the tasks here that have a volume."""
        self._root = root
        self._store = VolumeStore(root)
        self.backups = VolumeBackups(root, trash)
        self._trash = trash
        self._users = users
        self._clock = clock
        self.stillness: VolumeFreezer | None = None
        """Set when there is a worker."""
        self.direct: Direct | None = None
        """Set when the agent runs."""
        self._arriving = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """By volume: a pass that was broken off has ended before anything else is done to the copy."""
        self._snapshots: dict[tuple[str, str], Pass] = {}
        """Staged passes, by volume and number."""

    async def recover(self) -> None:
        """Finish a group's settling that the previous agent began, and remove what its transfers left behind."""
        await asyncio.to_thread(self._recover)

    def _recover(self) -> None:
        for journal in self._root.glob(".settling-*"):
            try:
                self._settle_journal(journal)
            except (OSError, ValueError, PyswarmError) as error:
                log.warning("cannot finish settling the replicas in %s: %s", journal, error)
        partial_copies = (
            each for each in self._root.glob("*/arriving") if not (each.parent / RECEIVED).exists()
        )
        scratch = ("*/sent/*.work", "*/sent/still", "*/sent/still.tar", ".*.backup")
        for path in [*partial_copies, *chain.from_iterable(map(self._root.glob, scratch))]:
            remove_tree(path)

    def data(self, name: str) -> Path:
        """Return the directory with a volume's content. Raises NotFound."""
        return self._store.attach(self._store.get(name))

    def _sender(self, name: str, *, blocks: bool) -> VolumeSender:
        return VolumeSender(self.data(name), self._root / name / "sent", blocks=blocks)

    @asynccontextmanager
    async def snapshot(
        self, number: str, since: Mapping[str, str], hooks: Mapping[str, FreezeHooks], *, blocks: bool
    ) -> AsyncGenerator[float]:
        """Stage the pass `number` of several volumes in one freeze, and yield its duration. `since` has each volume's
        previous pass. Inside the block, `send` sends the staged passes."""
        requests = [
            PassRequest(sender=self._sender(name, blocks=blocks), number=number, since=known)
            for name, known in since.items()
        ]
        durations: list[float] = []
        async with snapshot(requests, self.hold(hooks, durations.append)) as passes:
            self._snapshots.update(((name, number), made) for name, made in zip(since, passes, strict=True))
            try:
                yield sum(durations)
            finally:
                for name in since:
                    del self._snapshots[name, number]

    async def send(
        self,
        name: str,
        number: str,
        since: str,
        still: FreezeHooks | None = None,
        *,
        to: Target | None = None,
        blocks: bool = False,
        staged: bool = False,
    ) -> AsyncGenerator[Piece]:
        """Send a pass of a volume straight `to` the node that expects it, or yield its pieces if that is unreachable.
        It is the one that `snapshot` has `staged`, a snapshot of this volume with `still`, or else made from the live
        volume. Raises NotFound."""
        sender = self._sender(name, blocks=blocks)
        if not staged:
            hold = None if still is None else self.hold({name: still})
            making = sender.making(number, since, hold, in_use=bool(self._users(name)))
        elif (name, number) in self._snapshots:
            making = nullcontext(self._snapshots[name, number])
        else:
            raise Unavailable(f"the snapshot of volume {name} was released before it was sent")
        connection = None
        if to is not None and self.direct is not None:
            connection = await self.direct.reach(to, name, number)
        if connection is None:
            async with making as made, aclosing(sender.pieces(made)) as pieces:
                async for piece in pieces:
                    yield piece
        elif self.direct is not None:
            with connection, suppress(Unavailable):  # the other end says what it lacks
                async with making as made:
                    await self.direct.send(connection, sender, made)

    def hold(self, hooks: Mapping[str, FreezeHooks], report: Callable[[float], object] = float) -> Still:
        """Return the freeze of these volumes; see `VolumeFreezer.hold`."""
        if self.stillness is None:
            raise Unavailable("the agent is just starting")
        return partial(self.stillness.hold, hooks, report)

    async def restore(self, repository: Repository, snapshot: str, number: str = "") -> str:
        """Fetch a backup, unless it was fetched under that `number`, and return its series. `settle` puts it in the
        volume's place."""
        home = self._root / check_name(repository.volume)
        received, mark = home / RECEIVED, f"restored {number}\n"
        async with self._arriving[repository.volume]:
            if number and received.exists() and received.read_text().startswith(mark):
                return received.read_text().removeprefix(mark)
            received.unlink(missing_ok=True)
            series = await self.backups.load(repository, snapshot, home / "arriving")
            await flush(self._root)
            received.write_text(mark + series)
            return series

    async def make_space(self, name: str, need: int) -> None:
        """Raise Invalid unless a whole copy of that size fits on this node."""
        self._root.mkdir(parents=True, exist_ok=True)
        async with self._arriving[name]:
            await asyncio.to_thread(self._remove_incoming, name)  # the copy replaces it anyway
        await disk.make_space(self._root, need, "the copy on the receiving node", self._trash)

    async def receive(
        self, name: str, number: str, since: str, pieces: AsyncIterator[Piece], *, blocks: bool = False
    ) -> None:
        """Take in a pass. Raises Conflict when the one before it did not come whole."""
        async with self._receiving(name, number, since, blocks) as receiver:
            await receiver.receive(pieces, whole=not since)

    async def receive_from(
        self,
        node: str,
        name: str,
        number: str,
        since: str,
        pieces: AsyncGenerator[Piece],
        *,
        blocks: bool = False,
    ) -> None:
        """The same over a connection with the node that has the volume, or in pieces if it has found no way."""
        assert self.direct is not None, "the agent runs"
        async with (
            self.direct.expect(ExpectedTransfer(node=node, name=name, number=number)) as arrival,
            self._receiving(name, number, since, blocks) as receiver,
            run_concurrently(anext(pieces, None)) as (first,),
        ):
            await until_first(first, arrival)
            if arrival.done():
                await receiver.prepare(whole=not since)
                await self.direct.take(arrival.result(), receiver)
            else:
                await receiver.receive(_with(first.result(), pieces), whole=not since)

    @asynccontextmanager
    async def _receiving(
        self, name: str, number: str, since: str, blocks: bool
    ) -> AsyncGenerator[VolumeReceiver]:
        async with self._arriving[name]:
            home = self._root / check_name(name)
            received = home / RECEIVED
            if since and (not received.exists() or received.read_text() != since):
                raise Conflict(f"volume {name}: the pass {since!r} did not arrive here: begin anew")
            received.unlink(missing_ok=True)
            home.mkdir(parents=True, exist_ok=True)
            arriving = home / "arriving"
            try:
                if since and not arriving.exists():  # the previous replica has to stay complete
                    await clone_links(self._store.data(name), arriving)
                yield VolumeReceiver(arriving, home / "receiving", blocks=blocks)
                received.write_text(number)
            except BaseException:  # no later pass can build on a partial one
                await unbroken(asyncio.to_thread(self._remove_incoming, name))
                raise

    def _remove_incoming(self, name: str) -> None:
        home = self._root / check_name(name)
        for part in (RECEIVED, "receiving", "arriving"):
            remove_tree(home / part)
        with suppress(OSError):
            home.rmdir()  # there was no volume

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

    async def settle_group(self, labels: Mapping[str, Mapping[str, str]], copied: float) -> Mapping[str, str]:
        """`settle` the replicas of several volumes, all or none: a journal lets the next agent finish after a crash.
        `labels` and the result are by volume. Raises Conflict unless all have arrived and are unused."""
        async with AsyncExitStack() as stack:
            entries: dict[str, object] = {}
            for name in sorted(labels):
                await stack.enter_async_context(self._arriving[name])
            for name in labels:
                home = self._root / check_name(name)
                if users := self._users(name):
                    raise Conflict(f"volume {name} is in use here by {', '.join(users)}")
                if not (home / RECEIVED).exists() or not (home / "arriving").exists():
                    raise Conflict(f"volume {name}: its replica has not arrived")
                entries[name] = {"labels": labels[name], "inode": (home / "arriving").stat().st_ino}
            journal = self._root / f".settling-{RandomIds().new_id()}"
            journal.write_text(json.dumps({"copied": copied, "volumes": entries}))
            return await unbroken(asyncio.to_thread(self._settle_journal, journal))

    def _settle_journal(self, journal: Path) -> Mapping[str, str]:
        try:
            _sync(journal)
            plan = json.loads(journal.read_bytes())
            volumes = plan["volumes"]
            earlier = {name: self._swap(name, each["inode"]) for name, each in volumes.items()}
            kept = {
                name: self._settle(name, each["labels"], plan["copied"]) for name, each in volumes.items()
            }
            _sync(journal)
            return {name: kept[name] or earlier[name] for name in volumes}
        finally:
            journal.unlink()
            _sync(self._root)

    def _swap(self, name: str, inode: int) -> str:
        """Make the directory with this inode the volume's data, unless it already is. Returns the name under which data
        of an interrupted attempt were kept."""
        home = self._root / name
        data, arriving = home / "_data", home / "arriving"
        if not arriving.exists():
            return ""
        kept = self._clear_replaced(name)
        if not data.exists():
            arriving.rename(data)
            return kept
        if arriving.stat().st_ino == inode:
            mounts.exchange(arriving, data)
        arriving.rename(home / "replaced")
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
        async with self._arriving[name]:
            await asyncio.to_thread(remove_tree, self._root / check_name(name) / "sent")
            await asyncio.to_thread(self._remove_incoming, name)


def _sync(path: Path) -> None:
    subprocess.run(("sync", "--file-system", str(path)), check=False)


async def _with(first: Piece | None, rest: AsyncIterator[Piece]) -> AsyncGenerator[Piece]:
    if first is not None:
        yield first
        async for piece in rest:
            yield piece
