"""Time limits that are extended while the awaited processes are working.

A fixed limit fails a slow or overloaded machine that would have succeeded a minute later. An `IdleDeadline` counts only
the time in which none of the processes runs, waits for a CPU or waits for a disk. Processes that stay busy get at most
`BUSY_FACTOR` times the limit. This module uses only the standard library.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

SAMPLE_PERIOD = 0.7
"""Seconds between two checks of whether the processes are busy. The value does not divide the periods of the daemons'
own timers, so that the checks do not keep coinciding with the daemons' periodic work.
"""
MAX_GAP = 10.0
"""The most seconds that `IdleDeadline` counts as idle time between two checks of the watched processes. A longer gap
means that the process that makes the checks was itself stalled."""
BUSY_FACTOR = 20
"""An `IdleDeadline` expires after this multiple of its time limit even if the processes that it watches are still busy.
They are then assumed to be in an endless loop or stuck on a dead disk."""


class IdleDeadline:
    """A deadline that expires once the watched processes have been idle for `seconds` in total. Poll `expired` at least
    once a second."""

    def __init__(
        self, seconds: float, busy: Callable[[], bool], clock: Callable[[], float] = time.monotonic
    ) -> None:
        """Start a timeout for waiting on other processes. It counts `seconds` down only while they are idle.

        `busy` is called to find out whether any of them is using, or waiting for, a CPU or a disk."""
        self._busy = busy
        self._clock = clock
        self._left = seconds
        self._started_at = self._sampled = clock()
        self._latest = self._started_at + BUSY_FACTOR * seconds

    @property
    def elapsed(self) -> float:
        """Seconds since the wait began, busy or idle."""
        return self._clock() - self._started_at

    def expired(self) -> bool:
        now = self._clock()
        gap = now - self._sampled
        if self._left > 0 and gap >= SAMPLE_PERIOD:
            self._sampled = now
            if not self._busy():
                self._left -= min(gap, MAX_GAP)
        return self._left <= 0 or now >= max(self._latest, self._started_at + SAMPLE_PERIOD)


def any_busy(pids: Iterable[int]) -> bool:
    """Return whether a thread of these processes or of their descendants is runnable or waits for a disk."""
    return any(state in ("R", "D") for pid in pids for state in _thread_states(pid))


def _thread_states(pid: int) -> Iterator[str]:
    """Yield the state letter of each thread in a process tree; see proc_pid_stat(5). Threads may exit meanwhile."""
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError, IndexError):
                yield (thread / "stat").read_bytes().rpartition(b")")[2].split()[0].decode()
                for child in map(int, (thread / "children").read_text().split()):
                    if child != os.getpid():
                        yield from _thread_states(child)
