"""Volumes on their way to another node: the leader lets the two agents copy, and writes down how far they are.

`manager.orchestrator.volume_migration` decides what comes next. A manager that has just got the lead goes on with every
move that the records tell of: a pass that was broken off is made again.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace

from manager.orchestrator.volume_migration import users
from manager.orchestrator.volume_replication import copy_on
from manager.planner import Transaction
from manager.state import Changed, View
from manager.volumes.backups import list_request
from manager.volumes.copy import Copy, ask_node, backup_of, copy_between, is_current, kept_volume
from manager.volumes.work import VolumeWork
from pyswarm.api.node_commands import ListBackups
from pyswarm.concurrency import Background, within
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import Volume, VolumeMove
from pyswarm.status.backups import LATEST, choose_group

log = logging.getLogger(__name__)

SHORT = 1.0
"""Seconds: a pass that takes less leaves so little that the services may be stopped for it."""
MOST_PASSES = 5
REPOSITORY_WAIT = 30.0
"""Seconds that a restore waits for a backup to the same repository."""
CLEANUP_WAIT = 60.0
"""Seconds that the cleanup after a move may hold up the volume's next move or replica."""
RETRY = 2.0
"""Seconds before a pass that broke off is made again."""


@dataclass(eq=False)
class VolumeMover(VolumeWork):
    """Copies volumes for as long as this manager leads."""

    _clearing: Background = field(init=False, default_factory=Background)
    """What is removed where it is not needed any more."""

    async def run(self) -> None:
        """Find what is to be copied, at once and whenever a volume changes."""
        self._controller.observe(self._observe)
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            stack.push_async_callback(self._clearing.end)
            while True:
                self._news.clear()
                for volume in await self._controller.read(to_copy):
                    if volume.id not in self._working:
                        self._start(group, [volume], self._carry_on(volume))
                await self._news.wait()

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        for change in changes:
            before, after = change.of(Volume)
            if isinstance(change.obj, Volume):
                self._news.set()
            target = after.move.to if after is not None and after.move is not None else ""
            if before is not None and before.move is not None and before.move.to != target:
                if before.move.phase == "copying" and (work := self._working.get(before.id)) is not None:
                    work.cancel()
                self._clear(before, before.move.to, arrived=after is not None and _arrived(before, after))

    def _clear(self, volume: Volume, to: str, *, arrived: bool) -> None:
        """Remove what its former home has of a volume that has moved, unless it is to be a copy, and what has come of
        one that has not. Where a node does not answer it stays, and nobody uses it."""
        self._clearing.start(self._clean_up(volume, to, arrived=arrived))

    async def _clean_up(self, volume: Volume, to: str, *, arrived: bool) -> None:
        """Hold the volume's lock: a drain starts the next move immediately, and this would delete that move's files."""
        copy, now = Copy(self._broker, volume.spec.name, volume.node_id, to), self._clock.now()
        async with self._locks[volume.id]:
            if arrived and volume.spec.copies > 1:
                await within(CLEANUP_WAIT, copy.stay(volume.spec.labels, now))
            else:
                await within(CLEANUP_WAIT, copy.clear() if arrived else copy.discard())

    async def _carry_on(self, volume: Volume) -> None:
        """Do the work of the move's phase, and write down that it is done, or why it cannot be."""
        move = volume.move
        assert move is not None, "it moves"
        try:
            done = await self._done(volume, move)
            if done != move:
                await self._controller.submit(lambda tx: noted(tx, volume, done))
        except (Conflict, Unavailable) as error:  # it is done again, by whoever leads then
            log.info("volume %s: how far it is could not be written down: %s", volume.spec.name, error)
            await asyncio.sleep(RETRY)

    async def _done(self, volume: Volume, move: VolumeMove) -> VolumeMove:
        """The move when the work of its phase is done; as it was when that broke off."""
        copy = await self._controller.read(lambda view: copy_between(view, self._broker, volume, move.to))
        try:
            async with self._reading(volume) if move.snapshot else self._turns, self._locks[volume.id]:
                if move.phase == "copying":
                    return await self._ahead(copy, volume, move)
                return await self._rest(copy, volume, move)
        except Unavailable as error:  # the reconciler gives up when a node stays away
            log.info("volume %s: the copy broke off: %s", copy.name, error)
            await asyncio.sleep(RETRY)
            return move
        except PyswarmError as error:
            log.warning("volume %s cannot be moved: %s", copy.name, error)
            return replace(move, error=str(error) or type(error).__name__)

    @contextlib.asynccontextmanager
    async def _reading(self, volume: Volume) -> AsyncGenerator[None]:
        """Keep the volume's repository from being pruned during a restore, but do not wait long for a backup that
        holds it. A restore takes no turn: one that hangs must not hold up moves."""
        lock = self._locks[volume.spec.backup.to if volume.spec.backup is not None else ""]
        held = await within(REPOSITORY_WAIT, lock.acquire())
        try:
            yield
        finally:
            if held:
                lock.release()

    async def _ahead(self, copy: Copy, volume: Volume, move: VolumeMove) -> VolumeMove:
        """Copy while the volume is in use, until a next pass would have little to bring, or as much as the last one."""
        for task in await self._controller.read(lambda view: users(view, copy.name, copy.source)):
            with contextlib.suppress(PyswarmError):  # then the task says so when it comes
                await copy.prepare(task)
        if move.snapshot:
            move = replace(move, backup=await self._choose_backup(volume, move))
            await self._fetch(copy, volume, move)
            return replace(move, phase="copied")
        there = copy_on(volume, move.to)
        known = there.known if there is not None else ""
        before = math.inf
        for _ in range(MOST_PASSES):
            started = self._clock.monotonic()
            known = await copy.bring(self._ids.new_id(), known)
            took = self._clock.monotonic() - started
            if took < SHORT or took > before / 2:
                break
            before = took
        return replace(move, phase="copied", known=known)

    async def _rest(self, copy: Copy, volume: Volume, move: VolumeMove) -> VolumeMove:
        """Copy what is left, which nobody changes any more, and put the copy in its place."""
        known = ""
        if move.snapshot:
            move = replace(move, series=await self._fetch(copy, volume, move))
        else:
            known = await self._last(copy, volume, move)
        if kept := await copy.settle(volume.spec.labels):
            await self._controller.submit(
                lambda tx: tx.put(kept_volume(tx.view.new_id(), volume, kept, move.to))
            )
        return replace(move, phase="finished", known=known)

    async def _fetch(self, copy: Copy, volume: Volume, move: VolumeMove) -> str:
        """Fetch the backup next to the volume, unless this move already did, and return its series."""
        arguments = await self._controller.read(lambda view: backup_of(view, volume, self._unseal))
        return await copy.restore(arguments, move.backup or move.snapshot, f"{move.snapshot} {move.since}")

    async def _choose_backup(self, volume: Volume, move: VolumeMove) -> str:
        """Return the id of this volume's backup from the moment that its group is restored to; "" for a single volume.
        Every member comes to the same moment, since none is backed up meanwhile."""

        def requests(view: View) -> Mapping[str, ListBackups]:
            group = [v for v in view.volumes() if v.move is not None and v.move.group == move.group]
            if len(group) == 1 or (move.snapshot == LATEST and not is_current(view, move.to)):
                return {}  # an agent before 0.3.0 cannot list backups, and takes each volume's latest
            return {v.id: list_request(view, v, self._unseal) for v in group}

        asked = await self._controller.read(requests)
        if move.group not in asked:
            return ""
        backups = {each.name: await ask_node(self._broker, move.to, each) for each in asked.values()}
        return choose_group(backups, asked[move.group].name, move.snapshot)[volume.spec.name]["id"]

    async def _last(self, copy: Copy, volume: Volume, move: VolumeMove) -> str:
        known = await copy.bring(self._ids.new_id(), move.known)
        if not await copy.complete(links=copy_on(volume, move.to) is None):
            known = await copy.bring(self._ids.new_id())
            if not await copy.complete():
                raise Conflict("the copy is not like the volume: something still writes to it")
        return known


def to_copy(view: View) -> list[Volume]:
    return [v for v in view.volumes() if v.move is not None and v.move.phase in ("copying", "finishing")]


def noted(tx: Transaction, volume: Volume, move: VolumeMove) -> None:
    now = tx.view.get(Volume, volume.id)
    if now is not None and now.move == volume.move:
        tx.put(replace(now, move=move))


def _arrived(before: Volume, after: Volume) -> bool:
    """Whether a move has come to its end."""
    return (
        before.move is not None
        and not before.move.snapshot  # the former home's data are none of it
        and before.move.phase in ("finishing", "finished")  # not `volume update --node` during the copy
        and after.node_id == before.move.to != before.node_id
    )
