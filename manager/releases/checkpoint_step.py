"""Takes the checkpoints that revisions wait for. Runs on the leader; a new leader takes an unfinished one again."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.checkpoints import Checkpoints
from manager.store import Deposed
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import Checkpoint, StackRevision
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.stacks.checkpoints import accepts_gaps, find_failure, is_at_checkpoint, list_gaps
from pyswarm.rules.stacks.revisions import is_unattended
from pyswarm.status.stored_phrases import with_phrases

log = logging.getLogger(__name__)

PERIOD = 1.0
"""Seconds before the next attempt, if an outcome could not be stored."""
RECONNECT_TIME = 15.0
"""Seconds that a checkpoint waits for the nodes to reach a new leader."""


@dataclass(frozen=True, slots=True)
class CheckpointSteps:
    controller: Controller
    checkpoints: Checkpoints
    advance: Callable[[str], Awaitable[None]]
    """Continues a stack's revision."""
    _running: dict[str, asyncio.Task[None]] = field(default_factory=dict[str, "asyncio.Task[None]"])
    """By the revision's id."""

    async def run(self, reconnected: Callable[[], Awaitable[None]]) -> None:
        await within(RECONNECT_TIME, reconnected())
        changed = asyncio.Event()
        with self.controller.on_change(_is_of_step, changed.set):
            async with asyncio.TaskGroup() as group:
                while True:
                    changed.clear()
                    waiting = await self.controller.read(_list_waiting)
                    for id, task in list(self._running.items()):
                        if task.done():
                            del self._running[id]
                        elif id not in waiting:  # it was cancelled, or its stack removed
                            task.cancel()
                    for id, revision in waiting.items():
                        if id not in self._running and revision.checkpoint is None:
                            self._running[id] = group.create_task(self._take(revision))
                    await within(PERIOD if waiting else None, changed.wait())

    async def _take(self, revision: StackRevision) -> None:
        try:
            checkpoint = await self.checkpoints.take(revision)
        except Deposed, Unavailable:  # this leader or the next tries again
            return
        except Exception as error:  # the revision must not wait forever, whatever has failed
            log.exception("the checkpoint of stack %s has failed", revision.stack)
            checkpoint = Checkpoint(obstacle=f"the stack's data: {error}")
        with suppress(PyswarmError):
            await self.controller.submit(partial(_store, revision, checkpoint))
            await self.advance(revision.stack)


def _store(begun: StackRevision, checkpoint: Checkpoint, tx: Transaction) -> None:
    revision = tx.view.get(StackRevision, begun.id)
    if revision is None or revision.started_at != begun.started_at or not is_at_checkpoint(revision):
        return
    revision = replace(revision, checkpoint=checkpoint)
    is_news = checkpoint.obstacle or accepts_gaps(revision)
    if is_news and is_unattended(revision) and not find_failure(revision):  # no terminal shows it
        gaps = list_gaps(checkpoint)
        revision = with_phrases(replace(revision, new_warnings=(*revision.new_warnings, *gaps)), *gaps)
    tx.put(revision)


def _list_waiting(view: View) -> dict[str, StackRevision]:
    return {revision.id: revision for revision in view.all(StackRevision) if is_at_checkpoint(revision)}


def _is_of_step(change: Changed) -> bool:
    return any(revision and is_at_checkpoint(revision) for revision in change.of(StackRevision))
