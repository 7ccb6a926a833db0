"""Has the nodes send PostgreSQL's log to the destination, and removes the slot where the log is not wanted."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups import log_states
from manager.data.backups.log_states import Server, Unseal
from manager.data.transfers.transfer import ask_node
from manager.data.volumes.users import about_work
from pyswarm.api.node_commands import ReleaseLog, Shipped
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import LogState, Volume
from pyswarm.plumbing.clock import Clock, IdSource
from pyswarm.plumbing.concurrency import run_concurrently, until_first, within
from pyswarm.rules.volumes.backup_rules import holds_postgresql, log_retention
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

log = logging.getLogger(__name__)

PERIOD = 20.0
"""Seconds between two rounds. A round uploads only if there is much new log, or if `MAX_LOSS` demands it."""
RETRY_DELAY = 5.0
MAX_LOSS = 60.0
"""Seconds of commits that the destination may lack before that is a failure."""
COMMAND_TIMEOUT = 3600.0
_TICK = 2.0
_MARGIN = 6.0
"""Seconds that an upload starts early: for a tick, for commits that are not flushed yet, and for a slower upload."""


@dataclass(slots=True)
class _Progress:
    """What this leader knows about one volume's log."""

    complete_at: float
    """The last time at which the destination lacked nothing, or at which this leader began."""
    due_at: float = 0.0
    upload_at: float = 0.0
    """The time from which a round must upload whatever is new."""
    shipped: Shipped | None = None
    released_task: str | None = None
    """The id of a task whose server is known to have no slot."""
    work: asyncio.Task[None] | None = None


@dataclass(eq=False)
class LogWorker:
    _controller: Controller
    _broker: LogBroker
    _clock: Clock
    _ids: IdSource
    _unseal: Unseal
    _progress: dict[str, _Progress] = field(init=False, default_factory=dict[str, _Progress])
    """By volume id."""

    async def run(self) -> None:
        def find_databases(view: View) -> list[str]:
            return [v.id for v in view.volumes() if holds_postgresql(v) or v.log != LogState()]

        async with asyncio.TaskGroup() as group:
            while True:
                ids, now = await self._controller.read(find_databases), self._clock.now()
                self._progress = {id: self._progress.get(id) or _Progress(now) for id in ids}
                for id, progress in self._progress.items():
                    if now >= progress.due_at and (progress.work is None or progress.work.done()):
                        progress.work = group.create_task(self._attend(id, progress))
                await asyncio.sleep(_TICK)

    async def _attend(self, volume_id: str, progress: _Progress) -> None:
        def read(view: View) -> tuple[Volume, Server | None, float] | None:
            volume = view.get(Volume, volume_id)
            return volume and (
                volume,
                None if volume.scrub else log_states.find_server(view, volume),
                log_retention(volume, view.settings),
            )

        if (found := await self._controller.read(read)) is None:
            return
        volume, server, retention = found
        if not retention:
            progress.complete_at = self._clock.now()
            await self._record(volume, lambda current: LogState())
            if server is not None and server.task.id != progress.released_task:
                await self._release(volume, server, progress)
        elif server is None:
            await self._record_pause(volume, progress)
        else:
            progress.released_task = None
            await self._ship_in_time(volume, server, progress)

    async def _ship_in_time(self, volume: Volume, server: Server, progress: _Progress) -> None:
        """Record a failure as soon as too much log is missing, even while the upload goes on."""
        now = self._clock.now()
        progress.due_at = min(now + PERIOD, progress.upload_at) if now < progress.upload_at else now + PERIOD
        try:
            async with run_concurrently(self._ship(volume, server, progress)) as (upload,):
                await until_first(upload, timeout=max(progress.complete_at + MAX_LOSS - now, PERIOD))
                if not upload.done():
                    await self._record_failure(volume, progress, f"it is more than {MAX_LOSS:g} s behind")
                if not await within(COMMAND_TIMEOUT, upload):
                    raise Unavailable("its node does not answer")
        except PyswarmError as error:
            log.info("cannot save the log of volume %s: %s", volume.spec.name, error)
            is_late = self._clock.now() >= progress.complete_at + MAX_LOSS
            progress.due_at = self._clock.now() + (PERIOD if is_late else RETRY_DELAY)
            if is_late:
                await self._record_failure(volume, progress, str(error))

    async def _ship(self, volume: Volume, server: Server, progress: _Progress) -> None:
        request = await self._controller.read(
            lambda view: log_states.ship_request(view, volume, server, self._unseal, self._ids.new_id())
        )
        started_at = self._clock.now()
        request = replace(request, may_defer=started_at < progress.upload_at)
        if (shipped := await ask_node(self._broker, volume.node_id, request)) is None:
            await self._record_pause(volume, progress)
            return
        if shipped.get("is_deferred"):
            return
        previous, progress.shipped = progress.shipped, shipped
        if shipped["has_more"]:
            progress.due_at = 0.0
            if self._clock.now() >= progress.complete_at + MAX_LOSS:
                await self._record_failure(volume, progress, f"it is more than {MAX_LOSS:g} s behind")
            return
        progress.complete_at = started_at
        # The next upload has to end in time, and is expected to take as long as this one.
        duration = self._clock.now() - started_at
        progress.upload_at = started_at + MAX_LOSS - _MARGIN - duration
        progress.due_at = min(started_at + PERIOD, progress.upload_at)

        def change(current: Volume) -> LogState:
            # The history is that of the data which was read, whatever has become of the volume since.
            as_read = replace(current, generation=volume.generation)
            return log_states.after_upload(as_read, request, shipped, previous, self._clock.now())

        await self._record(volume, change)

    async def _release(self, volume: Volume, server: Server, progress: _Progress) -> None:
        """A restore, a copy or a failover brings the slot along with the files."""
        request = ReleaseLog(
            name=volume.spec.name, task=server.task.id, path=server.path, directory=server.directory
        )
        try:
            if await within(COMMAND_TIMEOUT, ask_node(self._broker, volume.node_id, request)):
                progress.released_task = server.task.id
        except PyswarmError as error:
            log.debug("cannot remove the slot in volume %s: %s", volume.spec.name, error)
            progress.due_at = self._clock.now() + RETRY_DELAY

    async def _record_pause(self, volume: Volume, progress: _Progress) -> None:
        progress.complete_at = now = self._clock.now()
        await self._record(
            volume, partial(log_states.after_stop, previous=progress.shipped, failure=None, now=now)
        )

    async def _record_failure(self, volume: Volume, progress: _Progress, text: str) -> None:
        detail = await self._controller.read(lambda view: about_work(view, text, [volume]))
        failure, now = reason(Code.LOG_FAILED, detail=detail), self._clock.now()
        await self._record(
            volume, lambda current: log_states.after_stop(current, progress.shipped, failure, now)
        )

    async def _record(self, volume: Volume, change: Callable[[Volume], LogState]) -> None:
        def find_changed(view: View) -> Volume | None:
            current = view.get(Volume, volume.id)
            if current is None or (state := change(current)) == current.log:
                return None
            return replace(current, log=state)

        def write(tx: Transaction) -> None:
            if changed := find_changed(tx.view):
                tx.put(changed)

        if await self._controller.read(find_changed):
            with suppress(Conflict, Unavailable):  # the next upload records it
                await self._controller.submit(write)
