"""Moves volumes between nodes: the leader tells the source and target agents to copy the data, and records their
progress.

`manager.data.moves.moves` decides when a move enters its next phase."""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from manager.core.state import Changed, View
from manager.data.transfers.steps import RETRY_DELAY, StepWork
from manager.data.transfers.stored_data import require_data
from manager.data.transfers.transfer import Copy, copy_between
from manager.data.transfers.work import record_kept
from manager.data.volumes.operations import move_of
from manager.data.volumes.users import users
from manager.mounts.volume_affinity import awaits_disk_check
from manager.mounts.volume_generations import copy_on
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import Task, Volume, VolumeMove
from pyswarm.objects.volume_operations import Move
from pyswarm.plumbing.concurrency import Background, within
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.generations import generation_of

SHORT_PASS = 1.0
"""If an incremental transfer takes at most this many seconds, few changes remain, so the services are stopped for the
final transfer."""
MAX_PASSES = 5
CLEANUP_WAIT = 60.0
"""Seconds that the cleanup after a move may hold up the volume's next move or replica."""
IMAGE_TIMEOUT = 600.0
"""Seconds within which the target node must have fetched an image."""
IMAGE_ATTEMPTS = 3


@dataclass(eq=False)
class VolumeMover(StepWork):
    """Transfers the data of volumes that are being moved to another node. Runs only on the leader."""

    _clearing: Background = field(init=False, default_factory=Background)
    """Background tasks that remove data which is no longer needed after a move."""

    def list_due(self, view: View) -> Sequence[Sequence[Volume]]:
        return [[volume] for volume in to_copy(view)]

    async def run(self) -> None:
        try:
            await super().run()
        finally:
            await self._clearing.end()

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        super()._observe(revision, changes)
        for change in changes:
            before, after = change.of(Volume)
            target = after.move.to if after is not None and after.move is not None else ""
            if before is not None and before.move is not None and before.move.to != target:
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

    async def _run_step(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        [volume] = volumes
        move = move_of(volume)
        copy = await self._controller.read(lambda view: copy_between(view, self._broker, volume, move.to))
        if move.phase == "copying":
            await self._fetch_images(copy, move)
            async with self._turns, self._locks[volume.id]:
                return [await self._copy_live(copy, volume, move)]
        async with self._locks[volume.id]:  # the services are down, so this waits for no turn
            return [await self._copy_final(copy, volume, move)]

    async def _fetch_images(self, copy: Copy, move: VolumeMove) -> None:
        """Bring the images of the volume's tasks to the target node. Raises Conflict if a running task would be
        stopped for a replacement that cannot start."""
        for task in await self._controller.read(lambda view: users(view, copy.name, copy.source)):
            failure = await self._fetch_image(copy, task)
            if failure is None or not running(task):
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

    async def _copy_live(self, copy: Copy, volume: Volume, move: VolumeMove) -> VolumeMove:
        """Run the first phase of a move: copy the volume's data while it is still in use.

        The data is sent in passes, each with the changes since the previous one. Copying ends when a pass is short, or
        takes more than half as long as the previous one."""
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
        known = await self._last(copy, volume, move)
        generation = await self._prepare_swap(volume)
        if kept := await copy.settle(volume.spec.labels, generation):
            await self._controller.submit(lambda tx: record_kept(tx, volume, kept, move.to))
        return replace(move, phase="finished", known=known)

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
    moving = (v for v in view.volumes() if v.operation == Move())
    due = (volume for volume in moving if move_of(volume).phase in ("copying", "finishing"))
    return [volume for volume in due if not awaits_disk_check(view, volume)]


def _arrived(before: Volume, after: Volume) -> bool:
    """Return whether this change of the volume's record completed a move from one node to another. A restore from a
    backup does not count."""
    return (
        before.move is not None
        # After a restore or `volume update --node`, the previous home has data that the new one lacks.
        and generation_of(after).id == generation_of(before).id
        and after.node_id == before.move.to != before.node_id
    )
