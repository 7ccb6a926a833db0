"""The agent's side of volume moves: send a volume, receive one next to the existing data, and swap it into place.

Besides `_data`, a volume's directory may contain:

    sent       records of the transfers that this node sent
    arriving   the incoming copy
    received   the number of the last transfer that arrived completely
    copied     the snapshot time of `_data`; exists only while `_data` is a replica that no task here has written to
    replaced   the previous `_data` after a swap, until it is deleted or turned into a separate volume

Replaced data is deleted only if it is an unmodified replica (or empty). Any other data is kept as a separate volume,
because it may be newer than the incoming copy, for example on a node that was partitioned while its services started
elsewhere.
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

from node_agent.peer_transfer import ExpectedTransfer, PeerTransfers, Target
from node_agent.storage import mounts
from node_agent.volumes import disk
from node_agent.volumes.backup import VolumeBackups
from node_agent.volumes.copies import COPIED, RECEIVED, WRITER
from node_agent.volumes.copy import (
    Freeze,
    Pass,
    PassRequest,
    Piece,
    VolumeReceiver,
    VolumeSender,
    clone_links,
    digest,
    digest_of_list,
    flush,
    snapshot,
)
from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.volumes.restic import Repository
from node_agent.volumes.store import LocalVolume, VolumeStore, check_name, is_empty, remove_tree
from node_agent.volumes.trash import Trash
from pyswarm.clock import Clock, RandomIds
from pyswarm.concurrency import run_concurrently, unbroken, until_first
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, PyswarmError, Unavailable

log = logging.getLogger(__name__)


class VolumeMoves:
    """Sends and receives this node's volumes."""

    def __init__(
        self, root: Path, users: Callable[[str], Sequence[str]], clock: Clock, trash: Trash | None = None
    ) -> None:
        """Create the mover. `root` is the directory of the node's volumes.

        `users` returns the local tasks that use a volume.
        """
        self._root = root
        self._store = VolumeStore(root)
        self.backups = VolumeBackups(root, trash)
        self._trash = trash
        self._users = users
        self._clock = clock
        self.freezer: VolumeFreezer | None = None
        """Pauses containers for snapshots. None until the worker has started."""
        self.direct: PeerTransfers | None = None
        """Makes direct connections to other nodes for transfers. None until the agent is running."""
        self._receive_locks = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """One lock per volume, so that an interrupted transfer finishes before anything else touches the
        incoming copy.
        """
        self._snapshots: dict[tuple[str, str], Pass] = {}
        """The snapshots that are staged and ready to send, keyed by volume name and transfer number."""

    async def recover(self) -> None:
        """Clean up after the previous agent process: complete any interrupted swap of a group of replicas
        (see `settle_group`), and remove the leftovers of its transfers.
        """
        await asyncio.to_thread(self._recover)

    def _recover(self) -> None:
        for journal in self._root.glob(".settling-*"):
            try:
                self._settle_journal(journal)
            except (OSError, ValueError, PyswarmError) as error:
                log.warning("cannot finish an interrupted update of volume replicas (%s): %s", journal, error)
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
        """Take one consistent snapshot of several volumes, to be sent as the transfer `number`. Yields the seconds for
        which their containers were paused.

        `since` maps each volume's name to the number of its previous transfer; only the changes since that transfer are
        included. Inside the `async with` block, the caller sends each volume with the method `send`.
        """
        requests = [
            PassRequest(sender=self._sender(name, blocks=blocks), number=number, since=known)
            for name, known in since.items()
        ]
        durations: list[float] = []
        async with snapshot(requests, self.hold(hooks, durations.append)) as passes:
            self._snapshots.update(
                ((name, number), prepared) for name, prepared in zip(since, passes, strict=True)
            )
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
        freeze_hooks: FreezeHooks | None = None,
        *,
        to: Target | None = None,
        blocks: bool = False,
        staged: bool = False,
    ) -> AsyncGenerator[Piece]:
        """Send the transfer `number` of a volume directly to the node `to`. If that node is unreachable, yield the data
        in chunks instead, for the manager to relay.

        With `staged`, the data comes from a snapshot that the method `snapshot` has already taken. With `freeze_hooks`,
        this call pauses the volume's containers and takes a snapshot itself. Otherwise the data is read from the live
        volume. Raises NotFound.
        """
        sender = self._sender(name, blocks=blocks)
        if not staged:
            hold = None if freeze_hooks is None else self.hold({name: freeze_hooks})
            preparing = sender.prepare_pass(number, since, hold, in_use=bool(self._users(name)))
        elif (name, number) in self._snapshots:
            preparing = nullcontext(self._snapshots[name, number])
        else:
            raise Unavailable(f"cannot send the snapshot of volume {name}: this node no longer has it")
        connection = None
        if to is not None and self.direct is not None:
            connection = await self.direct.connect(to, name, number)
        if connection is None:
            async with preparing as prepared, aclosing(sender.pieces(prepared)) as pieces:
                async for piece in pieces:
                    yield piece
        elif self.direct is not None:
            with connection, suppress(Unavailable):  # the receiver reports the cause
                async with preparing as prepared:
                    await self.direct.send(connection, sender, prepared)

    def hold(self, hooks: Mapping[str, FreezeHooks], report: Callable[[float], object] = float) -> Freeze:
        """Return a function that pauses the containers which use these volumes; see `VolumeFreezer.hold`."""
        if self.freezer is None:
            raise Unavailable("the agent is still starting: try again in a moment")
        return partial(self.freezer.hold, hooks, report)

    async def restore(self, repository: Repository, snapshot: str, number: str = "") -> str:
        """Download a backup as the volume's incoming copy, which `settle` later swaps into place.

        `number` identifies the restore, so that a repeated request does not download the backup again. Returns the
        backup's series, which identifies the volume that it was made from.
        """
        home = self._root / check_name(repository.volume)
        received, mark = home / RECEIVED, f"restored {number}\n"
        async with self._receive_locks[repository.volume]:
            if number and received.exists() and received.read_text().startswith(mark):
                return received.read_text().removeprefix(mark)
            received.unlink(missing_ok=True)
            series = await self.backups.load(repository, snapshot, home / "arriving")
            await flush(self._root)
            received.write_text(mark + series)
            return series

    async def make_space(self, name: str, need: int) -> None:
        """Raise Invalid unless this node has space for a full copy of the volume, which takes `need` bytes."""
        self._root.mkdir(parents=True, exist_ok=True)
        async with self._receive_locks[name]:
            await asyncio.to_thread(self._remove_incoming, name)  # the copy replaces it anyway
        await disk.make_space(self._root, need, "the copy on the receiving node", self._trash)

    async def receive(
        self, name: str, number: str, since: str, pieces: AsyncIterator[Piece], *, blocks: bool = False
    ) -> None:
        """Receive a full or incremental transfer. Raises Conflict if the previous one did not arrive completely."""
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
        """Receive a volume transfer over a direct connection from `node`, or from the relayed `pieces` if
        that node cannot connect.
        """
        assert self.direct is not None, "the agent is running"
        async with (
            self.direct.expect(ExpectedTransfer(node=node, name=name, number=number)) as arrival,
            self._receiving(name, number, since, blocks) as receiver,
            run_concurrently(anext(pieces, None)) as (first,),
        ):
            await until_first(first, arrival)
            if arrival.done():
                await receiver.prepare(whole=not since)
                await self.direct.receive(arrival.result(), receiver)
            elif (piece := first.result()) is None:
                raise Unavailable("the connection between the nodes was lost before the transfer began")
            else:
                await receiver.receive(_prepend(piece, pieces), whole=not since)

    @asynccontextmanager
    async def _receiving(
        self, name: str, number: str, since: str, blocks: bool
    ) -> AsyncGenerator[VolumeReceiver]:
        async with self._receive_locks[name]:
            home = self._root / check_name(name)
            received = home / RECEIVED
            if since and (not received.exists() or received.read_text() != since):
                raise Conflict(
                    f"volume {name}: the previous transfer {since!r} did not arrive on this node: a full copy is needed"
                )
            received.unlink(missing_ok=True)
            home.mkdir(parents=True, exist_ok=True)
            arriving = home / "arriving"
            try:
                if since and not arriving.exists():  # the previous replica has to stay complete
                    await clone_links(self._store.data(name), arriving)
                yield VolumeReceiver(arriving, home / "receiving", blocks=blocks)
                received.write_text(number)
            except BaseException:  # no later transfer can build on a partial one
                await unbroken(asyncio.to_thread(self._remove_incoming, name))
                raise

    def _remove_incoming(self, name: str) -> None:
        home = self._root / check_name(name)
        for part in (RECEIVED, "receiving", "arriving"):
            remove_tree(home / part)
        with suppress(OSError):
            home.rmdir()  # there was no volume

    def _incoming_directory(self, name: str) -> Path:
        """Return the directory of the incoming copy: `arriving`, or the volume's data once it has been swapped in."""
        arriving = self._root / name / "arriving"
        return arriving if arriving.exists() else self._store.data(name)

    async def digest(self, name: str, *, arriving: bool = False, links: bool = True, of: str = "") -> str:
        """Return a digest of the volume's files, for comparing copies (see `copy.digest`).

        By default it covers the volume's current data. With `arriving` it covers the incoming copy instead. If `of` is
        the number of a transfer, it covers the files as they were listed at the start of that transfer.
        """
        if of:
            return await digest_of_list(
                VolumeSender(self._store.data(name), self._root / name / "sent").list_of(of)
            )
        return await digest(
            self._incoming_directory(name) if arriving else self._store.data(name), links=links
        )

    async def settle(self, name: str, labels: Mapping[str, str], copied: float = 0.0) -> str:
        """Replace this node's data of the volume with the incoming copy.

        `copied` is the snapshot time if the copy is a replica of a volume that lives on another node. Returns
        the name of the volume in which the previous data was kept, or "". Raises Conflict while a task on
        this node uses the volume.
        """
        if users := self._users(name):
            raise Conflict(
                f"volume {name} is in use on this node by {', '.join(users)}, so its data cannot be replaced"
            )
        kept = await asyncio.to_thread(self._settle, name, labels, copied)
        await flush(self._root)  # the source node may be about to delete its copy
        return kept

    async def settle_group(self, labels: Mapping[str, Mapping[str, str]], copied: float) -> Mapping[str, str]:
        """Replace this node's data of several volumes with the replicas received from another node, either for all of
        the volumes or for none.

        `labels` maps each volume's name to its labels, and `copied` is the time of the replicas' snapshot. The result
        maps volume names to what the method `settle` returns for a single volume. If the agent crashes midway, it
        completes the swap from a journal file when it restarts. Raises Conflict unless all replicas have arrived and
        the volumes are unused.
        """
        async with AsyncExitStack() as stack:
            entries: dict[str, object] = {}
            for name in sorted(labels):
                await stack.enter_async_context(self._receive_locks[name])
            for name in labels:
                home = self._root / check_name(name)
                if users := self._users(name):
                    raise Conflict(
                        f"volume {name} is in use on this node by {', '.join(users)}, so its data cannot "
                        "be replaced"
                    )
                if not (home / RECEIVED).exists() or not (home / "arriving").exists():
                    raise Conflict(f"volume {name}: the new replica has not arrived on this node")
                entries[name] = {"labels": labels[name], "inode": (home / "arriving").stat().st_ino}
            journal = self._root / f".settling-{RandomIds().new_id()}"
            journal.write_text(json.dumps({"copied": copied, "volumes": entries}))
            return await unbroken(asyncio.to_thread(self._settle_journal, journal))

    def _settle_journal(self, journal: Path) -> Mapping[str, str]:
        try:
            _sync(journal)
            plan = json.loads(journal.read_bytes())
            volumes = plan["volumes"]
            earlier = {name: self._swap(name, volume["inode"]) for name, volume in volumes.items()}
            kept = {
                name: self._settle(name, volume["labels"], plan["copied"]) for name, volume in volumes.items()
            }
            _sync(journal)
            return {name: kept[name] or earlier[name] for name in volumes}
        finally:
            journal.unlink()
            _sync(self._root)

    def _swap(self, name: str, inode: int) -> str:
        """Move the copy of a volume that this node received into place as the volume's data directory.

        `inode` is the inode of the copy's directory. It shows whether an interrupted earlier attempt already made the
        swap. Such an attempt may also have left the volume's old data behind. If this call saves that data as a
        separate volume, it returns the name of that volume, and otherwise "".
        """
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
        # Left by a transfer that was interrupted before the volume was used on this node.
        if not (home / RECEIVED).exists():
            remove_tree(arriving)
        kept = self._clear_replaced(name)  # left by an interrupted attempt
        if arriving.exists() and data.exists():
            mounts.exchange(arriving, data)
            # Rename immediately, or a retry would mistake the old data for the incoming copy.
            arriving.rename(home / "replaced")
            kept = self._clear_replaced(name) or kept
        elif arriving.exists():
            arriving.rename(data)
        if copied:
            (home / COPIED).write_text(str(copied))
        else:
            (home / COPIED).unlink(missing_ok=True)
        self._store.create(LocalVolume(name=name, labels=labels, created=self._clock.now()))
        return kept

    def keep_replica(self, name: str) -> None:
        """Protect this node's replica of the volume from deletion. A replica is normally deleted when a newly received
        copy replaces it (`settle`); after this call, it is saved as a separate volume instead.
        """
        (self._root / check_name(name) / COPIED).unlink(missing_ok=True)

    def _clear_replaced(self, name: str) -> str:
        """Dispose of the volume's old data after an incoming copy has replaced it.

        The old data is deleted if it is empty, or a replica that no task on this node wrote to. Otherwise it is kept as
        a separate volume. Returns the name of that volume, or "".
        """
        replaced = self._root / name / "replaced"
        if not replaced.exists():
            return ""
        if (self._root / name / COPIED).exists() or is_empty(replaced):
            remove_tree(replaced)
            return ""
        return self._keep_as_volume(name, replaced)

    def _keep_as_volume(self, name: str, data: Path) -> str:
        """Turn replaced data into a separate volume, and return its name."""
        now = datetime.fromtimestamp(self._clock.now(), UTC)
        kept = f"{name[:200]}.kept-{now:%Y%m%d-%H%M%S}"
        (self._root / kept).mkdir()
        data.rename(self._root / kept / "_data")
        with suppress(FileNotFoundError):  # no task on this node has written to the volume
            (self._root / name / WRITER).rename(self._root / kept / WRITER)
        self._store.create(LocalVolume(name=kept, labels={KEPT_OF: name}, created=self._clock.now()))
        return kept

    async def discard(self, name: str) -> None:
        """Delete the files of a failed move. A volume that was on this node before the move is kept."""
        async with self._receive_locks[name]:
            await asyncio.to_thread(remove_tree, self._root / check_name(name) / "sent")
            await asyncio.to_thread(self._remove_incoming, name)


def _sync(path: Path) -> None:
    subprocess.run(("sync", "--file-system", str(path)), check=False)


async def _prepend(first: Piece, rest: AsyncIterator[Piece]) -> AsyncGenerator[Piece]:
    yield first
    async for piece in rest:
        yield piece
