"""The agent's side of volume moves: send a volume, receive one next to the existing data, and swap it into place.

Besides `_data`, a volume's directory may contain:

    sent       records of the transfers that this node sent; a move off a full disk keeps them in memory instead
    arriving   the incoming copy
    received   the number of the last transfer that arrived completely
    copied     the snapshot time of `_data`; exists only while `_data` is a replica that no task here has written to
    replaced   the previous `_data` after a swap, until it is deleted or turned into a separate volume
    kept       the name of that volume, for a leader that repeats its request because the answer was lost

Replaced data is deleted only if it is empty, or an earlier state of the incoming data, which the generation in
`generation.json` shows. Any other data is kept as a separate volume.
"""

import asyncio
import json
import logging
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, nullcontext, suppress
from itertools import chain
from pathlib import Path

from node_agent.storage import mounts
from node_agent.threads import in_thread
from node_agent.volumes import directories, disk
from node_agent.volumes.backup import VolumeBackups
from node_agent.volumes.copies import COPIED, RECEIVED, WRITER, mark_generation, stored_data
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
from node_agent.volumes.freeze import FreezeHooks, Pause, VolumeFreezer
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.peer_transfer import ExpectedTransfer, PeerTransfers, Target
from node_agent.volumes.readers import VolumeReaders
from node_agent.volumes.store import (
    LocalVolume,
    VolumeStore,
    check_name,
    empty_directory,
    is_empty,
    remove_tree,
)
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.host import durable, full_disk, presence
from pyswarm.objects import Generation
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.plumbing.concurrency import run_concurrently, unbroken, until_first
from pyswarm.restic.repository import Repository
from pyswarm.rules.volumes.generations import from_json, may_overwrite, to_json
from pyswarm.rules.volumes.kept_data import kept_labels, kept_name

log = logging.getLogger(__name__)

_KEPT = "kept"


class VolumeMoves:
    """Sends and receives this node's volumes."""

    def __init__(
        self,
        root: Path,
        readers: VolumeReaders,
        clock: Clock,
        *,
        freezer: VolumeFreezer,
        peers: PeerTransfers,
        memory: Path,
        kept: KeptVolumes | None = None,
    ) -> None:
        """Set up transfers for the volumes in the directory `root`.

        `readers` tells a volume's readers on this node from its writers. `freezer` pauses the writers for
        snapshots, and `peers` makes direct connections to other nodes. `memory` is a directory on a tmpfs."""
        self._root = root
        self._memory = memory
        self._store = VolumeStore(root)
        self.backups = VolumeBackups(root, kept)
        self._kept = kept
        self.readers = readers
        self._clock = clock
        self.freezer = freezer
        self._peers = peers
        self._receive_locks = defaultdict[str, asyncio.Lock](asyncio.Lock)
        """One lock per volume, so that an interrupted transfer finishes before anything else touches the
        incoming copy.
        """
        self._snapshots: dict[tuple[str, str], Pass] = {}
        """The snapshots that are staged and ready to send, keyed by volume name and transfer number."""

    async def recover(self) -> None:
        """Clean up after an agent restart.

        If the previous agent process was interrupted while replacing volumes' data (`_replace_data`), finish that
        operation. Also remove the files left over from unfinished transfers."""
        await asyncio.to_thread(self._recover)

    def _recover(self) -> None:
        for journal in self._root.glob(".settling-*"):
            try:
                self._settle_journal(journal)
            except (OSError, ValueError, TypeError, KeyError, AttributeError, PyswarmError) as error:
                log.warning("cannot finish an interrupted update of volume replicas (%s): %s", journal, error)
        partial_copies = (
            each for each in self._root.glob("*/arriving") if not presence.exists(each.parent / RECEIVED)
        )
        scratch = ("*/sent/*.work", "*/sent/still", "*/sent/still.tar", ".*.backup", ".*.removed")
        for path in [self._memory, *partial_copies, *chain.from_iterable(map(self._root.glob, scratch))]:
            remove_tree(path)

    @property
    def root(self) -> Path:
        return self._root

    def data(self, name: str) -> Path:
        """Return the directory with a volume's content. Raises NotFound."""
        return self._store.attach(self._store.get(name))

    def _sender(self, name: str) -> VolumeSender:
        return VolumeSender(self.data(name), self._root / name / "sent", blocks=True)

    def _sender_for_move(self, name: str, since: str) -> VolumeSender:
        """Return a sender that keeps its records in memory if the disk has no room for them.

        Borrowing the node's reserve instead would freeze all its containers for the whole copy."""
        in_memory = VolumeSender(self.data(name), self._memory / name, blocks=True)
        # Records in another place cost a full copy, so they stay where they are while that is possible.
        if since:
            needs_memory = in_memory.has_pass(since) or full_disk.is_full(self._root)
        else:
            needs_memory = disk.is_nearly_full(self._root)
        if not needs_memory:
            return self._sender(name)
        self._memory.mkdir(mode=0o700, exist_ok=True)
        return in_memory

    async def release_memory(self, name: str) -> None:
        """Delete the records that the volume's move, which has ended, kept in memory."""
        await asyncio.to_thread(remove_tree, self._memory / check_name(name))

    @asynccontextmanager
    async def snapshot(
        self, number: str, since: Mapping[str, str], hooks: Mapping[str, FreezeHooks]
    ) -> AsyncGenerator[Pause]:
        """Take one consistent snapshot of several volumes, to send to another node. Yields the report of their
        containers' pause.

        `number` is the id of the new transfer. `since` maps each volume's name to the id of its previous transfer; only
        the changes since then are included. Inside the `async with` block, the caller sends each volume with the method
        `send`."""
        requests = [
            PassRequest(sender=await in_thread(self._sender, name), number=number, since=known)
            for name, known in since.items()
        ]
        pause = Pause()
        async with snapshot(requests, self.hold(hooks, pause)) as passes:
            self._snapshots.update(
                ((name, number), prepared) for name, prepared in zip(since, passes, strict=True)
            )
            try:
                yield pause
            finally:
                for name in since:
                    del self._snapshots[name, number]

    async def send(
        self,
        name: str,
        number: str,
        since: str,
        *,
        to: Target | None = None,
        staged: bool = False,
        moving: bool = False,
    ) -> AsyncGenerator[Piece]:
        """Send a volume's data directly to the node `to`. If that node is unreachable, yield the data in chunks
        instead, for the manager to relay. `number` is the id of this transfer.

        With `staged`, the data comes from a snapshot that the method `snapshot` has already taken. Otherwise it is
        read from the live volume, which with `moving` also works on a full disk. Raises NotFound if the volume is not
        on this node."""
        if moving:
            sender = await in_thread(self._sender_for_move, name, since)
        else:
            sender = await in_thread(self._sender, name)
        if not staged:
            preparing = sender.prepare_pass(
                number, since, in_use=bool(await in_thread(self.readers.writers_of, name))
            )
        elif (name, number) in self._snapshots:
            preparing = nullcontext(self._snapshots[name, number])
        else:
            raise Unavailable(f"cannot send the snapshot of volume {name}: this node no longer has it")
        connection = None
        if to is not None:
            connection = await self._peers.connect(to, name, number)
        if connection is None:
            async with preparing as prepared, aclosing(sender.pieces(prepared)) as pieces:
                async for piece in pieces:
                    yield piece
        else:
            with connection, suppress(Unavailable):  # the receiver reports the cause
                async with preparing as prepared:
                    await self._peers.send(connection, sender, prepared)

    def hold(self, hooks: Mapping[str, FreezeHooks], pause: Pause) -> Freeze:
        """Return a function that pauses the containers which use these volumes; see `VolumeFreezer.hold`."""

        @asynccontextmanager
        async def freeze() -> AsyncGenerator[float | None]:
            async with self.freezer.hold(hooks, pause) as saved_at:
                await unbroken(asyncio.to_thread(self._copy_bound_files, hooks))
                yield saved_at

        return freeze

    def _copy_bound_files(self, names: Iterable[str]) -> None:
        for name in names:
            if (path := self.real_path(name)) and not path.is_dir():
                directories.copy_file(path, self._store.data(name))

    def attach(self, name: str, path: str, destination: str) -> None:
        """Let a volume stand for a path of this node. `destination` is that of the backups. Blocks."""
        own = [self._root.parent, *([Path(destination)] if destination.startswith("/") else [])]
        real = directories.resolve(path, written=self.readers.list_written_paths(), own=own)
        self._store.put(LocalVolume(name=name, node_path=path, real_path=str(real)))

    def real_path(self, name: str) -> Path | None:
        """Return the node's directory or file that a volume stands for. Blocks."""
        with suppress(NotFound):
            if path := self._store.describe(name).real_path:
                return Path(path)
        return None

    async def restore(self, name: str, repository: Repository, snapshot: str, number: str = "") -> str:
        """Download a backup next to the data of the volume `name`. A later call to `settle` swaps it into place.

        `number` identifies the restore, so that a repeated request does not download the backup again. Returns the
        backup's series id, which all backups of the same volume share."""
        home = self._root / check_name(name)
        received, mark = home / RECEIVED, f"restored {number}\n"
        async with self._receive_locks[name]:
            if number and (previous := await in_thread(_read_mark, received)).startswith(mark):
                return previous.removeprefix(mark)
            await asyncio.to_thread(durable.remove, received)
            with self.backups.metering(name) as meter:
                series = await self.backups.load(repository, snapshot, home / "arriving", meter)
            await flush(self._root)
            await unbroken(asyncio.to_thread(durable.write, received, (mark + series).encode()))
            return series

    async def make_space(self, name: str, need: int) -> None:
        """Raise Invalid unless this node has space for a full copy of the volume, which takes `need` bytes."""
        await in_thread(self._root.mkdir, parents=True, exist_ok=True)
        async with self._receive_locks[name]:
            await asyncio.to_thread(self._remove_incoming, name)  # the copy replaces it anyway
        await disk.make_space(self._root, need, "the copy on the receiving node", self._kept)

    async def receive(
        self, name: str, number: str, since: str, pieces: AsyncIterator[Piece], *, blocks: bool
    ) -> None:
        """Receive a volume's data from another node: all of it, or only the changes since the earlier transfer `since`.

        Without `blocks`, the pieces are a plain tar archive. Raises Conflict if that earlier transfer did not
        arrive completely."""
        async with self._receiving(name, number, since, blocks) as receiver:
            await receiver.receive(pieces, whole=not since)

    @asynccontextmanager
    async def receive_locally(self, name: str) -> AsyncGenerator[Path]:
        """Yield an empty directory to fill with a volume's data. A later call to `settle` swaps it into place."""
        async with self._receiving(name, "local", "", blocks=False) as receiver:
            await receiver.prepare(whole=True)
            yield await in_thread(self._incoming_directory, name)
            await flush(self._root)

    async def receive_from(
        self,
        node: str,
        name: str,
        number: str,
        since: str,
        pieces: AsyncGenerator[Piece],
    ) -> None:
        """Receive a volume's data over a direct connection from `node`. If that node cannot connect, read the data from
        `pieces`, which the manager relays."""
        async with (
            self._peers.expect(ExpectedTransfer(node=node, name=name, number=number)) as arrival,
            self._receiving(name, number, since, blocks=True) as receiver,
            run_concurrently(anext(pieces, None)) as (first,),
        ):
            await until_first(first, arrival)
            if arrival.done():
                await receiver.prepare(whole=not since)
                await self._peers.receive(arrival.result(), receiver)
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
            if since and await in_thread(_read_mark, received) != since:
                raise Conflict(
                    f"volume {name}: the previous transfer {since!r} did not arrive on this node: a full copy is needed"
                )
            await asyncio.to_thread(durable.remove, received)
            await in_thread(home.mkdir, parents=True, exist_ok=True)
            arriving = home / "arriving"
            try:
                # The previous replica has to stay complete.
                if since and not await in_thread(presence.exists, arriving):
                    await clone_links(self._store.data(name), arriving)
                with self.backups.metering(name) as meter:
                    yield VolumeReceiver(arriving, home / "receiving", blocks=blocks, meter=meter)
                await unbroken(asyncio.to_thread(durable.write, received, number.encode()))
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
        """Return the directory that holds the data received for a volume. This is the staging directory `arriving`
        until the data is swapped into place, and the volume's data directory afterwards."""
        arriving = self._root / name / "arriving"
        return arriving if presence.exists(arriving) else self._store.data(name)

    async def digest(self, name: str, *, arriving: bool = False, links: bool = True, of: str = "") -> str:
        """Return a digest of the volume's files, for comparing copies on different nodes (see `copy.digest`).

        By default it covers the volume's current data. With `arriving`, it covers the data received from another node.
        If `of` is the id of a transfer that this node sent, it covers the files as they were listed when that transfer
        began."""
        if of:
            return await digest_of_list(
                VolumeSender(self._store.data(name), self._root / name / "sent").list_of(of)
            )
        return await digest(
            await in_thread(self._incoming_directory, name) if arriving else self._store.data(name),
            links=links,
        )

    async def settle(
        self, name: str, labels: Mapping[str, str], copied: float = 0.0, generation: Generation | None = None
    ) -> str:
        """Replace the volume's data on this node with the copy that was received from another node or a backup.

        If the copy is a replica of a volume that stays on another node, `copied` is the time of its snapshot. The
        previous data may be saved as a separate volume; the result is that volume's name, or "". Raises Conflict while
        a task on this node writes to the volume."""
        await self.release_memory(name)  # the data that a move has left here may be turning into a replica
        async with self._receive_locks[name]:
            return (await self._replace_under_readers({name: labels}, copied, {name: generation}))[name]

    async def settle_group(
        self,
        labels: Mapping[str, Mapping[str, str]],
        copied: float,
        generations: Mapping[str, Generation | None],
    ) -> Mapping[str, str]:
        """Like `settle`, for several volumes' replicas, or without `copied` for the new data of a `volume copy`.

        The arguments and the result are by volume name. Raises Conflict unless all copies have arrived."""
        async with AsyncExitStack() as stack:
            for name in sorted(labels):
                await stack.enter_async_context(self._receive_locks[name])
                if not await in_thread(self._has_arrived, name):
                    raise Conflict(f"volume {name}: the new replica has not arrived on this node")
            if not copied and await in_thread(self._has_generations, generations):
                # After a power cut, a second swap would keep the new data in place of the old.
                for name in labels:
                    await in_thread(self._remove_incoming, name)
            return await self._replace_under_readers(labels, copied, generations)

    def _has_generations(self, generations: Mapping[str, Generation | None]) -> bool:
        """Return whether these generations are in place. Each `volume copy` begins its own."""
        for name, generation in generations.items():
            stored = stored_data(self._root / name)
            if not (generation and stored and stored.generation and stored.generation.id == generation.id):
                return False
        return bool(generations)

    async def _replace_under_readers(
        self,
        labels: Mapping[str, Mapping[str, str]],
        copied: float,
        generations: Mapping[str, Generation | None],
    ) -> Mapping[str, str]:
        await in_thread(self._refuse_writers, labels)  # so that no reader stops in vain
        arrived = [name for name in labels if await in_thread(self._has_arrived, name)]
        async with self.readers.stopped(arrived):
            return await unbroken(asyncio.to_thread(self._replace_data, labels, copied, generations))

    def _refuse_writers(self, names: Iterable[str]) -> None:
        for name in names:
            if writers := self.readers.writers_of(name):
                raise Conflict(
                    f"volume {name} is in use on this node by {', '.join(writers)}, so its data cannot be replaced"
                )

    def _has_arrived(self, name: str) -> bool:
        return all(presence.exists(self._root / check_name(name) / part) for part in (RECEIVED, "arriving"))

    def _replace_data(
        self,
        labels: Mapping[str, Mapping[str, str]],
        copied: float,
        generations: Mapping[str, Generation | None],
    ) -> Mapping[str, str]:
        """Swap the received data of all these volumes into place, or of none. Nothing else replaces a volume's data.

        If the agent crashes midway, it completes the swap from a journal file when it restarts."""
        self._refuse_writers(labels)
        entries: dict[str, object] = {}
        for name in labels:
            home, inode = self._root / check_name(name), 0
            stored = stored_data(home)
            if self._has_arrived(name):
                inode = (home / "arriving").stat().st_ino
                durable.remove(home / _KEPT)
                if stored is not None and not may_overwrite(stored, generations.get(name)):
                    self.keep_replica(name)
            elif stored is None:
                raise Conflict(f"volume {name}: its data has not arrived on this node")
            else:  # the request is repeated, or turns the data that a move has left here into a replica
                remove_tree(home / "arriving")
            generation = generations.get(name)
            entries[name] = {
                "labels": labels[name],
                "inode": inode,
                "generation": generation and to_json(generation),
            }
        journal = self._root / f".settling-{RandomIds().new_id()}"
        durable.write(journal, json.dumps({"copied": copied, "volumes": entries}).encode())
        return self._settle_journal(journal)

    def _settle_journal(self, journal: Path) -> Mapping[str, str]:
        try:
            plan = json.loads(journal.read_bytes())
            volumes = plan["volumes"]
            # Marked first: new data under the old generation would be replicated over the old data's replicas.
            for name, volume in volumes.items():
                mark_generation(self._root / name, from_json(volume.get("generation")), volume["inode"])
            # Only a directory's copy is likely to fail, and no volume has changed by then.
            for name in sorted(volumes, key=lambda name: self.real_path(name) is None):
                self._swap(name, volumes[name]["inode"])
            for name, volume in volumes.items():
                self._settle(name, volume["labels"], plan["copied"])
            kept = {name: self._register_kept(name) for name in volumes}
            mounts.sync_filesystem(self._root)  # the source node may be about to delete its copy
            return kept
        finally:
            durable.remove(journal)

    def _swap(self, name: str, inode: int) -> None:
        """Move a received copy of a volume into place as its data directory. Safe to repeat after an interruption.

        `inode` is the inode of the copy's directory, and shows whether an earlier attempt already made the swap. An
        earlier attempt may also have left old data behind, which this call may save as a separate volume."""
        home = self._root / name
        data, arriving = home / "_data", home / "arriving"
        if not presence.exists(arriving):
            return
        if path := self.real_path(name):
            if arriving.stat().st_ino == inode:
                directories.replace_content(path, arriving, home / "replaced")
                mounts.exchange(arriving, data)  # the generation's mark names this inode
            empty_directory(data)
            remove_tree(arriving)
            return
        self._clear_replaced(name)
        if not presence.exists(data):
            durable.rename(arriving, data)
            return
        if arriving.stat().st_ino == inode:
            mounts.exchange(arriving, data)
        durable.rename(arriving, home / "replaced")

    def _settle(self, name: str, labels: Mapping[str, str], copied: float) -> None:
        home = self._root / name
        self._clear_replaced(name)
        if copied:
            durable.write(home / COPIED, str(copied).encode())
        else:
            durable.remove(home / COPIED)
        self._store.create(LocalVolume(name=name, labels=labels, created=self._clock.now()))

    def keep_replica(self, name: str, *, unless_marked: bool = False) -> None:
        """Protect this node's replica of the volume from deletion. A replica is normally deleted when a newly received
        copy replaces it (`settle`); after this call, it is saved as a separate volume instead.
        """
        stored = stored_data(self._root / check_name(name))
        if stored is not None and not (unless_marked and stored.generation):
            durable.remove(self._root / name / COPIED)

    def _clear_replaced(self, name: str) -> None:
        """Delete or preserve a volume's old data, after a copy from elsewhere has replaced it.

        The old data is deleted if it is empty, or if `_replace_data` has left it marked as a replica. Otherwise it
        is kept as a separate volume."""
        replaced = self._root / name / "replaced"
        if not presence.exists(replaced):
            return
        if (self._root / name / COPIED).exists() or is_empty(replaced):
            remove_tree(replaced)
        else:
            self._keep_as_volume(name, replaced)

    def _keep_as_volume(self, name: str, data: Path) -> None:
        """Move a volume's old `data` to the directory of a new volume, `NAME.kept-TIMESTAMP`."""
        kept = kept_name(name, self._clock.now(), RandomIds().new_id())
        durable.write(self._root / name / _KEPT, kept.encode())
        (self._root / kept).mkdir()
        durable.rename(data, self._root / kept / "_data")
        with suppress(FileNotFoundError):  # no task on this node has written to the volume
            durable.rename(self._root / name / WRITER, self._root / kept / WRITER)

    def _register_kept(self, name: str) -> str:
        """Return the volume with the data that the last swap has kept, or "". Gives it its record if it has none."""
        kept = _read_mark(self._root / name / _KEPT)
        if not kept or not presence.exists(self._store.data(kept)):
            return ""
        self._store.create(
            LocalVolume(name=kept, labels=kept_labels(name, "replaced"), created=self._clock.now())
        )
        return kept

    def receive_lock(self, name: str) -> asyncio.Lock:
        """Return the lock that keeps new data from arriving under this name."""
        return self._receive_locks[name]

    async def discard(self, name: str) -> None:
        """Delete the files of a failed move. A volume that was on this node before the move is kept."""
        await self.release_memory(name)
        async with self._receive_locks[name]:
            await asyncio.to_thread(remove_tree, self._root / check_name(name) / "sent")
            await asyncio.to_thread(self._remove_incoming, name)


def _read_mark(path: Path) -> str:
    return path.read_text(errors="replace") if presence.exists(path) else ""


async def _prepend(first: Piece, rest: AsyncIterator[Piece]) -> AsyncGenerator[Piece]:
    yield first
    async for piece in rest:
        yield piece
