"""Moves volumes between nodes: the leader tells the source and target agents to copy the data, and records their
progress.

`manager.data.moves.moves` decides when a move enters its next phase. Progress is stored in the volume's
record, so a newly elected leader resumes unfinished moves and repeats any interrupted transfer."""

import asyncio
import contextlib
import logging
import math
from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, field, replace

from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.moves.restore_sources import source_of
from manager.data.transfers.locks import Holder
from manager.data.transfers.stored_data import protect_replica, require_data
from manager.data.transfers.transfer import Copy, ask_node, backup_of, copy_between, list_request
from manager.data.transfers.work import VolumeWork, record_kept
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.users import users
from manager.mounts.backup_series import destination_of, series_of
from manager.mounts.volume_affinity import awaits_disk_check
from manager.mounts.volume_generations import arriving_generation, copy_on
from pyswarm.api.node_commands import ListBackups, SettleVolumes
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import Generation, Node, Task, Volume, VolumeMove
from pyswarm.plumbing.concurrency import Background, within
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.backup_rules import choose_group
from pyswarm.rules.volumes.generations import generation_of, to_json

log = logging.getLogger(__name__)

SHORT_PASS = 1.0
"""If an incremental transfer takes at most this many seconds, few changes remain, so the services are stopped for the
final transfer."""
MAX_PASSES = 5
REPOSITORY_WAIT = 30.0
"""Seconds that a restore waits for a running backup to release the lock on the same repository."""
CLEANUP_WAIT = 60.0
"""Seconds that the cleanup after a move may hold up the volume's next move or replica."""
RETRY_DELAY = 2.0
"""Seconds before an interrupted volume transfer is retried."""
IMAGE_TIMEOUT = 600.0
"""Seconds within which the target node must have fetched an image."""
IMAGE_ATTEMPTS = 3


@dataclass(slots=True)
class _Readers:
    """The running restores from one repository. They share its lock, so that they can download at the same time."""

    count: int = 0
    locked: bool = False
    entering: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(eq=False)
class VolumeMover(VolumeWork):
    """Transfers the data of volumes that are being moved to another node. Runs only on the leader."""

    _clearing: Background = field(init=False, default_factory=Background)
    """Background tasks that remove data which is no longer needed after a move."""
    _readers: dict[str, _Readers] = field(init=False, default_factory=dict[str, _Readers])

    async def run(self) -> None:
        """Start a transfer for each volume whose move has data to copy. Checks again whenever a volume changes."""
        self._controller.observe(self._observe)
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            stack.push_async_callback(self._clearing.end)
            while True:
                self._wakeup.clear()
                for volumes in filter(self._idle, await self._controller.read(_due_batches)):
                    self._start(group, volumes, self._advance(volumes))
                await self._wakeup.wait()

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for change in changes:
            before, after = change.of(Volume)
            if isinstance(change.obj, Volume | Node):
                self._wakeup.set()
            target = after.move.to if after is not None and after.move is not None else ""
            if before is not None and before.move is not None and before.move.to != target:
                if before.move.phase == "copying" and (work := self._working.get(before.id)) is not None:
                    work.cancel()
                arrived = after is not None and _arrived(before, after)
                self._clearing.start(self._clean_up(before, before.move.to, arrived=arrived))

    async def _clean_up(self, volume: Volume, to: str, *, arrived: bool) -> None:
        """Remove the data that a volume's move to the node `to` has left behind.

        If the move completed (`arrived`), the data on the source node is removed, unless it is kept as a replica. If
        the move failed, the partial copy on the target node is removed. Data on an unreachable node stays there,
        unused. This holds the volume's lock, because a drain may start the next move immediately, and that move's files
        must not be deleted."""
        copy, now = Copy(self._broker, volume.spec.name, volume.node_id, to), self._clock.now()
        async with self._locks[volume.id]:
            if arrived and volume.spec.copies > 1:
                await within(
                    CLEANUP_WAIT, copy.keep_as_replica(volume.spec.labels, generation_of(volume), now)
                )
            else:
                await within(CLEANUP_WAIT, copy.clear() if arrived else copy.discard())

    async def _advance(self, volumes: Sequence[Volume]) -> None:
        """Run the current phase of one of the `_due_batches`, and record its completion or its error."""
        try:
            if moves := await self._run_phase(volumes):
                await self._controller.submit(lambda tx: _record_moves(tx, volumes, moves))
                if moves[0].replacement and moves[0].error:  # nothing aborts it, so it is repeated
                    await asyncio.sleep(RETRY_DELAY)
        except (Conflict, Unavailable) as error:  # the next attempt repeats it, possibly under a new leader
            log.info("volume %s: cannot record the move's progress: %s", volumes[0].spec.name, error)
            await asyncio.sleep(RETRY_DELAY)

    async def _run_phase(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove] | None:
        """Run the current phase, and return the volumes' updated moves, or None if the transfer was interrupted."""
        volume, move = volumes[0], _move_of(volumes[0])
        copy = await self._controller.read(lambda view: copy_between(view, self._broker, volume, move.to))
        try:
            if move.source:
                await self._clone_together(volumes, move.to)
                return [replace(_move_of(member), phase="finished", error="") for member in volumes]
            if move.phase == "copying":
                await self._fetch_images(copy, move)
            async with self._turn(volume, move), self._locks[volume.id]:
                if move.phase == "copying":
                    return [await self._copy_live(copy, volume, move)]
                return [await self._copy_final(copy, volume, move)]
        except Unavailable as error:  # the reconciler aborts the move if a node stays down
            log.info("copying volume %s to another node was interrupted, will retry: %s", copy.name, error)
            await asyncio.sleep(RETRY_DELAY)
            return None
        except PyswarmError as error:
            log.warning("volume %s cannot be moved: %s", copy.name, error)
            return [replace(_move_of(member), error=str(error) or type(error).__name__) for member in volumes]

    def _turn(self, volume: Volume, move: VolumeMove) -> AbstractAsyncContextManager[object]:
        """Return the queue in which the move's current phase waits for other work."""
        if move.phase == "finishing":  # the services are down, and a restore has downloaded its backup by now
            return contextlib.nullcontext()
        return self._restore_turn(volume) if move.snapshot else self._turns

    async def _fetch_images(self, copy: Copy, move: VolumeMove) -> None:
        """Bring the images of the volume's tasks to the target node. Raises Conflict if a running task would be
        stopped for a replacement that cannot start."""
        for task in await self._controller.read(lambda view: users(view, copy.name, copy.source)):
            failure = await self._fetch_image(copy, task)
            # A restore is wanted for its data. Its new task will report the missing image.
            if failure is None or move.snapshot or not running(task):
                continue
            if not self._broker.connected(move.to):
                raise Unavailable(failure)
            host = await self._controller.read(lambda view: view.hostname(move.to))
            raise Conflict(f"node {host} cannot get the image {task.spec.container.image}: {failure}")

    async def _fetch_image(self, copy: Copy, task: Task) -> str | None:
        """Make the target node fetch the task's image. Returns the cause if it cannot."""
        failure = None
        for attempt in range(IMAGE_ATTEMPTS):
            await asyncio.sleep(attempt * RETRY_DELAY)
            try:
                in_time = await within(IMAGE_TIMEOUT, copy.prepare(task))
            except Unavailable as error:
                failure = str(error)
            except PyswarmError as error:
                return str(error)
            else:
                return None if in_time else f"it took more than {IMAGE_TIMEOUT / 60:g} minutes"
        return failure

    @contextlib.asynccontextmanager
    async def _restore_turn(self, volume: Volume) -> AsyncGenerator[None]:
        to = await self._controller.read(lambda view: destination_of(view, source_of(view, volume)))
        async with self._queued([volume], [to], self._repository_lock(volume, to)):
            yield

    @contextlib.asynccontextmanager
    async def _repository_lock(self, volume: Volume, to: str) -> AsyncGenerator[None]:
        """Hold the lock on the volume's backup repository during a restore, so that no old backups are pruned
        meanwhile. If a running backup does not release the lock within `REPOSITORY_WAIT` seconds, the restore goes
        ahead without the lock.

        A restore takes this lock instead of the semaphore that limits how many volumes move at once (`_turns`), so that
        a hung restore cannot block the moves of other volumes."""
        readers = self._readers.setdefault(to, _Readers())
        async with readers.entering:
            if not readers.count:
                readers.locked = await within(
                    REPOSITORY_WAIT, self._locks.acquire(to, Holder("restore", volume))
                )
            readers.count += 1
        try:
            yield
        finally:
            readers.count -= 1
            if readers.locked and not readers.count:
                self._locks.release(to)

    async def _copy_live(self, copy: Copy, volume: Volume, move: VolumeMove) -> VolumeMove:
        """Run the first phase of a move: copy the volume's data while it is still in use.

        The data is sent in passes, each with the changes since the previous one. Copying ends when a pass is short, or
        takes more than half as long as the previous one. If the move restores a backup, the backup is downloaded
        instead."""
        if move.snapshot:
            move = replace(move, backup=await self._choose_backup(volume, move))
            await self._fetch(copy, volume, move)
            return replace(move, phase="copied")
        await require_data(
            self._broker, await self._controller.read(lambda view: view.node(copy.source)), [volume]
        )
        replica = copy_on(volume, move.to)
        known = replica.known if replica is not None else ""
        before = math.inf
        for _ in range(MAX_PASSES):
            started = self._clock.monotonic()
            known = await copy.transfer(self._ids.new_id(), known)
            took = self._clock.monotonic() - started
            if took < SHORT_PASS or took > before / 2:
                break
            before = took
        return replace(move, phase="copied", known=known)

    async def _copy_final(self, copy: Copy, volume: Volume, move: VolumeMove) -> VolumeMove:
        """Copy the remaining changes, now that nothing writes to the volume, and swap the copy into place."""
        known = ""
        if move.snapshot:
            move = replace(move, backup=move.backup or await self._choose_backup(volume, move))
            move = replace(move, series=await self._fetch(copy, volume, move))
        else:
            known = await self._last(copy, volume, move)
        generation = await self._prepare_swap(volume, move)
        if kept := await copy.settle(volume.spec.labels, generation):
            await self._controller.submit(lambda tx: record_kept(tx, volume, kept, move.to))
        return replace(move, phase="finished", known=known)

    async def _clone_together(self, volumes: Sequence[Volume], node_id: str) -> None:
        """Copy each volume's source, and only then swap all copies into place, so that a failure changes none."""
        async with AsyncExitStack() as stack:
            for volume in sorted(volumes, key=lambda volume: volume.id):
                await stack.enter_async_context(self._locks[volume.id])
            clones = await self._controller.read(
                lambda view: [volume_copies.node_command(view, v, _move_of(v)) for v in volumes]
            )
            for clone in clones:
                await ask_node(self._broker, node_id, clone)
            labels = {volume.spec.name: dict(volume.spec.labels) for volume in volumes}
            generations = {v.spec.name: to_json(await self._prepare_swap(v, _move_of(v))) for v in volumes}
            swap = SettleVolumes(labels=labels, copied=0.0, generations=generations)
            kept = await ask_node(self._broker, node_id, swap)

            def record(tx: Transaction) -> None:
                for volume in volumes:
                    if name := kept.get(volume.spec.name):
                        record_kept(tx, volume, name, node_id)

            await self._controller.submit(record)

    async def _prepare_swap(self, volume: Volume, move: VolumeMove) -> Generation:
        """Protect the target's replica, and return the arriving generation. Raises Unavailable if the move is over."""
        generation = arriving_generation(volume, move)
        target = await self._controller.read(lambda view: view.node(move.to))
        await protect_replica(self._broker, target, volume, generation)
        current = await self._controller.read(lambda view: view.get(Volume, volume.id))
        if current is None or current.move != volume.move:
            raise Unavailable("it was aborted or superseded")  # so it must not replace the data after all
        return generation

    async def _fetch(self, copy: Copy, volume: Volume, move: VolumeMove) -> str:
        """Make the target node of a restore download the backup, without replacing the volume's data yet. The download
        is skipped if the node already has it from an earlier step of the same restore. Returns the backup's series id,
        which all successive backups of one volume's data share."""
        arguments = await self._controller.read(
            lambda view: backup_of(view, source_of(view, volume), self._unseal)
        )
        if move.any_stack:
            arguments = replace(arguments, stack="")
        return await copy.restore(arguments, move.backup or move.snapshot, f"{move.snapshot} {move.since}")

    async def _choose_backup(self, volume: Volume, move: VolumeMove) -> str:
        """Return the id of the backup from which to restore this volume, or "" if `move.snapshot` is enough for the
        agent. The leader resolves `latest`, because that depends on the volume's series.

        All volumes of the group must be restored to the same point in time. This method is called separately for each
        of them, but finds the same point in time for all, because no new backups are made during the restore."""

        reference = BackupReference.parse(move.snapshot)

        def requests(view: View) -> tuple[Volume | None, Sequence[ListBackups]]:
            group = [v for v in view.volumes() if v.move is not None and v.move.group == move.group]
            needed = reference.snapshot == LATEST or len(group) > 1 or bool(reference.volume)
            named = next((v for v in group if needed and (v.id == move.group or len(group) == 1)), None)
            listing = [list_request(view, source_of(view, v), self._unseal) for v in group]
            if move.any_stack:
                listing = [replace(request, stack="") for request in listing]
            return named, listing

        named, list_requests = await self._controller.read(requests)
        if named is None:
            return ""
        backups = {each.name: await ask_node(self._broker, move.to, each) for each in list_requests}
        source, host = await self._controller.read(
            lambda view: (source_of(view, named), view.hostname(move.to))
        )
        chosen = choose_group(
            backups,
            source.spec.name,
            (named.move or move).snapshot,
            series_of(source),
            target=named.spec.name,
            node="" if move.to == named.node_id else host,
        )
        return chosen[reference.volume or volume.spec.name]["id"]

    async def _last(self, copy: Copy, volume: Volume, move: VolumeMove) -> str:
        known = await copy.transfer(self._ids.new_id(), move.known)
        if not await copy.complete(links=copy_on(volume, move.to) is None):
            known = await copy.transfer(self._ids.new_id())
            if not await copy.complete():
                raise Conflict(
                    "the copy differs from the volume, because a process is still writing to the volume: "
                    "stop that process and try again"
                )
        return known


def to_copy(view: View) -> list[Volume]:
    moving = (v for v in view.volumes() if v.move is not None and v.move.phase in ("copying", "finishing"))
    return [volume for volume in moving if not awaits_disk_check(view, volume)]


def _due_batches(view: View) -> list[list[Volume]]:
    """Return the volumes `to_copy`: the targets of one copy on one node together, and each other volume alone."""
    copying = (volume for volume in view.volumes() if volume.move and volume.move.source)
    copies = group_by(copying, lambda volume: (_move_of(volume).group, _move_of(volume).to)).values()
    due = to_copy(view)
    alone = [[volume] for volume in due if not _move_of(volume).source]
    return alone + [targets for targets in copies if all(target in due for target in targets)]


def _move_of(volume: Volume) -> VolumeMove:
    assert volume.move is not None, "it moves"
    return volume.move


def _record_moves(tx: Transaction, volumes: Sequence[Volume], moves: Sequence[VolumeMove]) -> None:
    for volume, move in zip(volumes, moves, strict=True):
        record_move(tx, volume, move)


def record_move(tx: Transaction, volume: Volume, move: VolumeMove) -> None:
    now = tx.view.get(Volume, volume.id)
    if now is not None and now.move == volume.move:
        if move.error and _restores_newest(now, move) and now.verification.reason is None:
            now = replace(now, verification=replace(now.verification, tried=0.0))  # makes it due
        tx.put(replace(now, move=move))


def _restores_newest(volume: Volume, move: VolumeMove) -> bool:
    return bool(move.snapshot) and (
        move.snapshot == LATEST or volume.backups.snapshot.startswith(move.snapshot[:8])
    )


def _arrived(before: Volume, after: Volume) -> bool:
    """Return whether this change of the volume's record completed a move from one node to another. A restore from a
    backup does not count."""
    return (
        before.move is not None
        # After a restore or `volume update --node`, the previous home has data that the new one lacks.
        and generation_of(after).id == generation_of(before).id
        and after.node_id == before.move.to != before.node_id
    )
