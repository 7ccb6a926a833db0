"""Volumes that are to outlive their node: the leader has copies and backups made when they are due.

`manager.orchestrator.volume_replication` says which copies are due; what was made stands in the volume's record, so
that a manager that has just got the lead goes on from there. A volume that begins to move is left to `VolumeMover`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.orchestrator.volume_replication import Due, backups_due, due, next_backup, pause, with_copy
from manager.planner import Transaction
from manager.state import Changed, View
from manager.volumes.copy import Copy, backup_of, data_path_of, kept_volume
from manager.volumes.work import VolumeWork
from pyswarm.concurrency import within
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Node, NodeState, Volume, VolumeCopy
from pyswarm.status.codes import Code
from pyswarm.status.reasons import copy_failure, reason, with_backup_failure, with_copy_failure

log = logging.getLogger(__name__)

SOON = 3.0
"""Seconds before it is tried again where there is no volume yet."""
LOOK = 60.0
"""Seconds between looks at what is due when nothing changes."""


@dataclass(eq=False)
class VolumeKeeper(VolumeWork):
    """Makes copies for as long as this manager leads."""

    _not_before: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By volume, after trouble."""

    async def run(self) -> None:
        """Find what is due, and do it."""
        self._controller.observe(self._observe)
        async with asyncio.TaskGroup() as group:
            while True:
                self._news.clear()
                seconds = await self._look(group)
                await within(min(LOOK, max(seconds, 0.1)), self._news.wait())

    async def _look(self, group: asyncio.TaskGroup) -> float:
        """Start what is due; returns the seconds until more is."""
        now = self._clock.now()
        agenda, (backups, backup_at) = await self._controller.read(
            lambda view: (due(view, now), backups_due(view, now))
        )
        for volume in agenda.misreported:
            await self._note(volume, partial(with_copy_failure, new=copy_failure(volume), now=now))
        if agenda.misreported:
            return 0.0  # meanwhile a volume may have begun to move
        for volume in backups:
            if volume.id not in self._working:
                self._start(group, volume, self._back_up(volume))
        for each in agenda.copies:
            if (when := self._not_before.get(each.volume.id, 0.0)) > now:
                agenda.look_at(when)
            elif each.volume.id not in self._working:
                self._start(group, each.volume, self._copy(each))
        return min(agenda.next_look, backup_at) - now

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        for change in changes:
            if isinstance(change.obj, Node) and _ready(change.after) != _ready(change.before):
                self._news.set()  # one that is back may take a copy
            if isinstance(change.obj, Volume):
                self._news.set()
                after = change.after
                leaves = not isinstance(after, Volume) or after.move is not None
                if leaves and (work := self._working.get(change.obj.id)) is not None:
                    work.cancel()

    async def _copy(self, what: Due) -> None:
        volume = what.volume
        try:
            async with self._turns, self._locks[volume.id]:
                await self._bring(what)
        except NotFound:  # its first task is not as far yet
            self._not_before[volume.id] = self._clock.now() + SOON
        except PyswarmError as error:
            detail = await self._controller.read(lambda view, error=error: _with_names(view, error))
            log.warning("volume %s cannot be copied: %s", volume.spec.name, detail)
            self._not_before[volume.id] = self._clock.now() + pause(volume)
            failure = reason(Code.COPY_FAILED, detail=detail)
            await self._note(volume, partial(with_copy_failure, new=failure, now=self._clock.now()))

    async def _back_up(self, volume: Volume) -> None:
        began = self._clock.now()
        done = next_backup(volume, began)
        try:
            async with self._repository(volume), self._turns, self._locks[volume.id]:
                arguments = await self._controller.read(lambda view: backup_of(view, volume, self._unseal))
                arguments = replace(arguments, series=done.series, provisional=began < done.provisional_until)
                copy = Copy(self._broker, volume.spec.name, volume.node_id, volume.node_id)
                done = replace(
                    with_backup_failure(done, None), at=began, snapshot=await copy.back_up(arguments)
                )
        except PyswarmError as error:
            failure = reason(Code.BACKUP_FAILED, detail=str(error) or type(error).__name__)
            done = with_backup_failure(done, failure, began)
            log.warning("volume %s cannot be backed up: %s", volume.spec.name, done.trouble)
        await self._note(volume, lambda now: replace(now, backups=replace(done, asked=now.backups.asked)))

    async def _bring(self, what: Due) -> None:
        """Nearly all while the volume is in use, then what is left of one moment."""
        volume = what.volume
        at = await self._controller.read(lambda view: data_path_of(view, what.node_id))
        copy = Copy(self._broker, volume.spec.name, volume.node_id, what.node_id, at)
        known = await copy.bring(self._ids.new_id(), what.known)
        at = self._clock.now()
        known = await copy.finish(self._ids.new_id(), known, volume.spec)
        kept = await copy.settle(volume.spec.labels, copied=at)
        made = VolumeCopy(node_id=what.node_id, at=at, known=known)
        await self._note(volume, lambda now: with_copy(now, made), kept, what.node_id)

    async def _note(
        self, volume: Volume, change: Callable[[Volume], Volume], kept: str = "", node_id: str = ""
    ) -> None:
        """Write down what became of it, if the volume is still at home where it was."""

        def write(tx: Transaction) -> None:
            now = tx.view.get(Volume, volume.id)
            if now is not None and now.node_id == volume.node_id and change(now) != now:
                tx.put(change(now))
            if kept:
                tx.put(kept_volume(tx.view.new_id(), volume, kept, node_id))

        with suppress(Conflict, Unavailable):  # it is done again, by whoever leads then
            await self._controller.submit(write)


def _with_names(view: View, error: PyswarmError) -> str:
    """What is wrong, with nodes by their names."""
    text = str(error) or type(error).__name__
    for node in view.nodes():
        text = text.replace(node.id, view.hostname(node.id))
    return text


def _ready(node: object) -> bool:
    return isinstance(node, Node) and node.status.state == NodeState.READY
