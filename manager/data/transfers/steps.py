"""The base class of the workers that do an operation's steps on the nodes, and record the outcome in `Volume.move`.

Reconcilers decide what follows. So a newly elected leader resumes an operation, and repeats an interrupted step."""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, replace

from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.transfers.stored_data import protect_replica
from manager.data.transfers.work import VolumeWork
from manager.data.volumes.operations import move_of
from manager.mounts.volume_generations import arriving_generation
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import Generation, Node, Volume, VolumeMove

log = logging.getLogger(__name__)

RETRY_DELAY = 2.0
"""Seconds before a step that was interrupted or has failed is repeated."""


@dataclass(eq=False)
class StepWork(VolumeWork, ABC):
    """Runs only on the leader."""

    @abstractmethod
    def list_due(self, view: View) -> Sequence[Sequence[Volume]]:
        """Return the volumes of each step that is due."""

    @abstractmethod
    async def _run_step(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        """Do the volumes' step, and return their progress."""

    async def run(self) -> None:
        self._controller.observe(self._observe)
        async with asyncio.TaskGroup() as group:
            while True:
                self._wakeup.clear()
                for volumes in filter(self._idle, await self._controller.read(self.list_due)):
                    self._start(group, volumes, self._advance(volumes))
                await self._wakeup.wait()

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for change in changes:
            if isinstance(change.obj, Volume | Node):
                self._wakeup.set()
            before, after = change.of(Volume)
            if before and (work := self._working.get(before.id)) and _ends_step(before, after):
                work.cancel()

    async def _advance(self, volumes: Sequence[Volume]) -> None:
        try:
            moves = await self._try_step(volumes)
            await self._controller.submit(lambda tx: record_moves(tx, volumes, moves))
            if not moves[0].error:
                return
        except (Conflict, Unavailable) as error:  # a reconciler aborts the operation if a node stays down
            log.info("the work on volume %s was interrupted, will retry: %s", volumes[0].spec.name, error)
        await asyncio.sleep(RETRY_DELAY)

    async def _try_step(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        try:
            return await self._run_step(volumes)
        except Unavailable:
            raise
        except PyswarmError as error:
            log.warning("the work on volume %s has failed: %s", volumes[0].spec.name, error)
            return [replace(move_of(volume), error=str(error) or type(error).__name__) for volume in volumes]

    async def _prepare_swap(self, volume: Volume) -> Generation:
        """Protect the target's replica, and return the arriving generation. Raises Unavailable if the move is over."""
        move = move_of(volume)
        generation = arriving_generation(volume, move)
        target = await self._controller.read(lambda view: view.node(move.to))
        await protect_replica(self._broker, target, volume, generation)
        current = await self._controller.read(lambda view: view.get(Volume, volume.id))
        if current is None or current.move != move:
            raise Unavailable("it was aborted or superseded")  # so it must not replace the data after all
        return generation


def _ends_step(before: Volume, after: Volume | None) -> bool:
    """A swap runs to its end, so that the data which its node has kept is recorded."""
    old, new = before.move, after and after.move
    if old is None or old.phase == "finishing":
        return False
    return new is None or (new.to, new.scratch) != (old.to, old.scratch)


def record_moves(tx: Transaction, volumes: Sequence[Volume], moves: Sequence[VolumeMove]) -> None:
    """Record the volumes' progress, unless their operation has changed since they were read."""
    for volume, move in zip(volumes, moves, strict=True):
        current = tx.view.get(Volume, volume.id)
        if current is not None and current.move == volume.move:
            tx.put(replace(current, move=move))
