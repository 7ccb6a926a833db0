"""Sends the new part of one database's log to the destination, each time the leader asks.

The server's slot holds all log that the destination lacks, and the destination says where to continue. So the spool is
only a cache of the newest window, and after any failure the shipper starts from the destination again."""

import hashlib
import logging
import math
from dataclasses import dataclass, field, replace
from pathlib import Path

from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.backup import VolumeBackups, backups_of
from node_agent.volumes.postgres_log.log_repository import LogRepository, piece_name
from node_agent.volumes.postgres_log.log_server import LogServer, Survey
from node_agent.volumes.store import remove_tree
from pyswarm.api.node_commands import ShipLog, Shipped
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.backups.log_windows import LogSource, Window, current_windows, select_expired

log = logging.getLogger(__name__)

WINDOW_TIME = 3600.0
"""Seconds after which a new window begins, and between two deletions of old ones."""
WINDOW_SIZE = 256 << 20
"""Bytes after which a new window begins. It bounds the spool."""
BATCH = 64 << 20
"""The most bytes that the container stores at a time, unless one segment is larger."""
MAX_DEFERRED = 32 << 20
"""The most new bytes that wait for a later upload. More would make it slow, and bring the slot near its limit."""
FLUSH_DELAY = 1.0
"""Seconds within which a commit is in the flushed log. An asynchronous one takes three `wal_writer_delay`s."""
_TAIL = 512


class _Diverged(Exception):
    """The server's log has other bytes than those that were saved."""


@dataclass(eq=False, repr=False)
class LogShipper:
    _spool: Path
    _cache: Path
    _backups: VolumeBackups
    _clock: Clock
    _last: Window | None = field(init=False, default=None)
    """The newest window at the destination, unless something has failed since."""
    _opened_at: float = field(init=False, default=-math.inf)
    """When that window began, while the spool has its files."""
    _pruned_at: float = field(init=False, default=-math.inf)

    async def ship(self, request: ShipLog, server: LogServer) -> Shipped | None:
        last, self._last = self._last, None
        if last is not None and last.history != request.history:
            last = None
        at = self._clock.now() - FLUSH_DELAY
        # This comes first, because it bounds the slot, whatever becomes of the destination.
        if (survey := await server.prepare(last.end - 1 if last else 0)) is None:
            return None
        if request.may_defer and last and 0 < survey.flushed - last.end < MAX_DEFERRED:
            self._last = last
            return Shipped(
                history=last.history, position=last.end, at=last.at, has_more=True, is_deferred=True
            )
        repository = LogRepository(request, self._cache)
        if last is None:
            await self.clear()
            await repository.open()
            stored = current_windows(w for w in await repository.list() if w.history == request.history)
            last = stored[-1] if stored else None
        window = await self._continue(last, survey, at, server, repository) if last else None
        if window is None:
            if not request.new_history:
                return None
            await self.clear()
            window = await self._extend(_first_window(request, survey), survey, at, server, repository)
        self._last = window
        has_more = window.end < survey.flushed
        return Shipped(
            history=window.history, position=window.end, at=window.at if has_more else at, has_more=has_more
        )

    async def _continue(
        self, last: Window, survey: Survey, at: float, server: LogServer, repository: LogRepository
    ) -> Window | None:
        """Returns None if the server's log does not continue the window, so that there is a gap."""
        if last.source != survey.source or not survey.has(last.end - 1):
            return None
        if last.end == survey.flushed and at < last.at + WINDOW_TIME:
            return last
        try:
            return await self._extend(last, survey, at, server, repository)
        except _Diverged:
            return None

    async def _extend(
        self, window: Window, survey: Survey, at: float, server: LogServer, repository: LogRepository
    ) -> Window:
        source, start = window.source, _tail_start(window.source, window.end)
        if at > self._opened_at + WINDOW_TIME or window.end - window.start >= WINDOW_SIZE:
            await self.clear()
            await in_thread(self._spool.mkdir, mode=0o700)
            start = source.segment_start(window.end - 1)
            window, self._opened_at = replace(window, start=start, snapshot=""), at
        while True:
            end = min(survey.flushed, source.segment_start(window.end) + max(BATCH, source.segment_size))
            await in_thread(disk.require_space, self._spool, 2 * (end - start), "the database's log")
            piece = self._spool / piece_name(start)
            await server.receive(source, start, end, piece)
            if window.tail and window.tail != await in_thread(_digest_tail, piece, source, window.end):
                raise _Diverged
            window = replace(window, end=end, tail=await in_thread(_digest_tail, piece, source, end))
            if end == survey.flushed or end - window.start >= WINDOW_SIZE:
                break
            start = _tail_start(source, end)
        window = replace(window, at=at if end == survey.flushed else window.at)
        return await repository.save(window, self._spool)

    async def prune(self, request: ShipLog) -> None:
        """Delete the replaced and the expired windows, if that is due."""
        now = self._clock.now()
        if self._last is None or not request.retention or now < self._pruned_at + WINDOW_TIME:
            return
        self._pruned_at = now
        repository = LogRepository(request, self._cache)
        try:
            windows, bases = await repository.list(), await self._backups.list(backups_of(request))
            await repository.delete(select_expired(windows, bases, self._last, now - request.retention))
        except Invalid as error:
            log.warning("cannot delete the old log of volume %s: %s", request.name, error)

    async def clear(self) -> None:
        self._opened_at = -math.inf
        await in_thread(remove_tree, self._spool)


def _first_window(request: ShipLog, survey: Survey) -> Window:
    """Return a window to extend, which ends where the server's log does, but has no files yet."""
    return Window(
        history=request.new_history,
        series=request.series,
        generation=request.generation,
        directory=request.directory,
        source=survey.source,
        start=survey.flushed,
        end=survey.flushed,
        at=0.0,
        tail="",
    )


def _tail_start(source: LogSource, end: int) -> int:
    return max(end - _TAIL, source.segment_start(end - 1))


def _digest_tail(piece: Path, source: LogSource, end: int) -> str:
    start = _tail_start(source, end)
    with piece.open("rb") as file:
        file.seek(start - int(piece.name, 16))
        return hashlib.sha256(file.read(end - start)).hexdigest()[:16]
