"""What the leader's work on volumes has in common, whether they move or are kept."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field

from manager.controller import Controller
from manager.dispatcher.broker import LogBroker
from manager.volumes.copy import Locks
from pyswarm.clock import Clock, IdSource
from pyswarm.objects import Volume

AT_ONCE = 2
"""Volumes that are copied at a time."""


@dataclass(eq=False)
class VolumeWork:
    """Goes on for as long as this manager leads."""

    _controller: Controller
    _broker: LogBroker
    _clock: Clock
    _ids: IdSource
    _locks: Locks
    _unseal: Callable[[bytes], bytes]
    _turns: asyncio.Semaphore = field(init=False, default_factory=lambda: asyncio.Semaphore(AT_ONCE))
    _news: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _working: dict[str, asyncio.Task[None]] = field(
        init=False, default_factory=dict[str, "asyncio.Task[None]"]
    )

    def _start(self, group: asyncio.TaskGroup, volume: Volume, work: Coroutine[None, None, None]) -> None:
        """The volume is free for other work when this has ended, also if it is cancelled before it begins."""

        def ended(_: object) -> None:
            del self._working[volume.id]
            self._news.set()

        self._working[volume.id] = group.create_task(work)
        self._working[volume.id].add_done_callback(ended)

    def _repository(self, volume: Volume) -> asyncio.Lock:
        """Held by whoever works with the place of the volume's backups. Two who make a repository there at the same
        time spoil it for good, and nobody else may have it while old backups are removed."""
        return self._locks[volume.spec.backup.to if volume.spec.backup is not None else ""]
