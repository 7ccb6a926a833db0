"""Node commands that save PostgreSQL's log, list it, and fetch it for a replay."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.interfaces import RuntimePort
from node_agent.storage import confined
from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.backup import backups_of
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.postgres_log.log_repository import LogRepository
from node_agent.volumes.postgres_log.log_segments import Segments
from node_agent.volumes.postgres_log.log_server import LogServer
from node_agent.volumes.postgres_log.log_shipper import LogShipper
from node_agent.volumes.store import remove_tree
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import Task
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.plumbing.concurrency import Background
from pyswarm.restic.repository import is_missing
from pyswarm.rules.backups import log_windows
from pyswarm.rules.backups.log_windows import Window
from pyswarm.rules.backups.retention import LogMark
from pyswarm.rules.databases.log_scripts import SLOT
from pyswarm.rules.volumes.backup_rules import choose_backup

_BASE_COPY_POLL = 0.1

IDLE_LIMIT = 300.0
"""Seconds without a request after which a shipper and its spool are removed, as when its volume has left the node."""


@dataclass(eq=False, repr=False)
class DatabaseLogCommands:
    _root: Path
    """The directory of the node's volumes."""
    _moves: VolumeMoves
    _runtime: RuntimePort
    _tasks: Callable[[], Mapping[str, Task]]
    _clock: Clock
    _shippers: dict[tuple[str, str], LogShipper] = field(init=False, default_factory=dict)
    """By volume name and destination."""
    _locks: dict[str, asyncio.Lock] = field(init=False, default_factory=lambda: defaultdict(asyncio.Lock))
    _timers: dict[tuple[str, str], asyncio.Task[None]] = field(init=False, default_factory=dict)
    _fetches: Counter[str] = field(init=False, default_factory=Counter[str])
    _background: Background = field(init=False, default_factory=Background)

    def handlers(self) -> Handlers:
        return {
            **on(ask.ShipLog, self._ship),
            **on(ask.ReleaseLog, self._release),
            **on(ask.ListLog, self._list),
            **on(ask.FetchLog, self._fetch),
        }

    async def _ship(self, request: ask.ShipLog, exchange: Exchange) -> ask.Shipped | None:
        async with self._locks[request.name], self._shipper((request.name, request.log_to)) as shipper:
            try:
                shipped = await shipper.ship(request, self._server(request))
            except OSError as error:  # above all, a full disk
                raise Invalid(f"cannot store the log on its node: {error.strerror}") from None
            # A fetch may be about to read a window that was just replaced.
            if not self._fetches[request.name]:
                await shipper.prune(request)
            return shipped

    @asynccontextmanager
    async def _shipper(self, key: tuple[str, str]) -> AsyncGenerator[LogShipper]:
        if key in self._shippers:
            self._timers[key].cancel()
        else:
            self._shippers[key] = LogShipper(self._scratch(), self._cache, self._moves.backups, self._clock)
        try:
            yield self._shippers[key]
        finally:
            self._timers[key] = self._background.start(self._remove_when_idle(key))

    async def _remove_when_idle(self, key: tuple[str, str]) -> None:
        await asyncio.sleep(IDLE_LIMIT)
        del self._timers[key]
        await self._shippers.pop(key).clear()

    async def _release(self, request: ask.ReleaseLog, exchange: Exchange) -> ask.Nothing:
        def has_slot() -> bool:
            slot = f"{request.directory}/pg_replslot/{SLOT}"
            with confined.pinned(self._moves.data(request.name), slot) as found:
                return found is not None

        async with self._locks[request.name]:
            if await in_thread(has_slot):
                await self._server(request).release()
        return {}

    async def _list(self, request: ask.ListLog, exchange: Exchange) -> ask.StoredLog:
        backups = await self._moves.backups.list(backups_of(request))
        bases = [
            backup
            for backup in backups
            if backup.get("log_mark") and log_windows.is_in_line(request.series, backup["series"])
        ]
        stretches = log_windows.find_stretches(await self._windows(request) if bases else ())
        return {"stretches": list(map(log_windows.describe_stretch, stretches)), "bases": bases}

    async def _fetch(self, request: ask.FetchLog, exchange: Exchange) -> ask.FetchedLog:
        work = self._scratch()
        self._fetches[request.name] += 1
        try:
            windows = await self._select_windows(request)
            first, last = windows[0], windows[-1]
            await disk.make_space(self._root, last.end - first.start, "the database's log", None)
            await in_thread(work.mkdir, mode=0o700)
            segments = Segments(work / "segments", first.source, first.start)
            await in_thread(segments.directory.mkdir, mode=0o700)
            for window in windows:
                await in_thread((work / "window").mkdir)
                await LogRepository(request, self._cache).load(window, work / "window")
                await in_thread(segments.add, window, work / "window")
                await in_thread(remove_tree, work / "window")
            volume = await self._await_base_copy(request.scratch)
            owner = await in_thread(segments.hand_over, volume, first.directory)
        finally:
            self._fetches[request.name] -= 1
            await in_thread(remove_tree, work)
        return {
            "directory": first.directory,
            "owner": owner,
            "last_segment": last.source.segment_name(last.end - 1),
            "segment_size": last.source.segment_size,
            "end": last.end,
        }

    async def _await_base_copy(self, scratch: str) -> Path:
        """Return the data of a scratch volume, which exists once its download is complete."""
        while True:
            with suppress(NotFound):
                return await in_thread(self._moves.data, scratch)
            await asyncio.sleep(_BASE_COPY_POLL)

    async def _select_windows(self, request: ask.FetchLog) -> Sequence[Window]:
        # The base copy names the history, so a stack reaches only the log of the backups that it may see.
        base = choose_backup(await self._moves.backups.list(backups_of(request)), request.snapshot)
        subject = f"backup {base['id'][:8]} of volume {request.name}"
        if request.until is not None and request.until < base["time"]:
            raise Invalid(f"{subject} is from after the requested time")
        mark = LogMark.parse(base.get("log_mark", ""))
        if not (
            windows := mark
            and log_windows.select_for_replay(await self._windows(request), mark, request.until)
        ):
            raise NotFound(f"the destination lacks log that follows {subject}: see `pyswarm stack backups`")
        return windows

    async def _windows(self, request: ask.LogRequest[Any]) -> Sequence[Window]:
        try:
            return await LogRepository(request, self._cache).list()
        except Invalid as error:
            if is_missing(error):
                return ()
            raise

    def _server(self, request: ask.ShipLog | ask.ReleaseLog) -> LogServer:
        if (task := self._tasks().get(request.task)) is None:
            raise NotFound(f"task {request.task} is not on this node")
        return LogServer(self._runtime, task, request.path)

    def _scratch(self) -> Path:
        """Return a path on the volumes' file system, which the next agent removes."""
        return self._root / f".{RandomIds().new_id()}.backup"

    @property
    def _cache(self) -> Path:
        return self._root.parent / "restic"
