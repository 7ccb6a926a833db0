"""Counts and times method calls in a daemon, for the benchmarks.

Measuring is off unless PYSWARM_SPANS names a directory when the daemon starts. When it is on, the methods that are
wrapped with `timed` are measured, and each SIGUSR1 writes the totals since the previous signal to `<dir>/<name>.json`.
If PYSWARM_STALLS is set too, that file also has the longest stall of the daemon's event loop.
"""

import asyncio
import functools
import inspect
import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyswarm.host import durable

_totals: dict[str, list[float]] = {}
"""The totals for each measured span, as [number of calls, seconds]."""
_slowest: dict[str, float] = {}
"""The seconds of each span's longest call since the daemon started."""
_longest = {"stall": 0.0}
_TICK = 0.005


def directory() -> Path | None:
    """Return the directory for the results, or None if measuring is off."""
    text = os.environ.get("PYSWARM_SPANS", "")
    return Path(text) if text else None


def write_on_signal(name: str) -> None:
    """Install a SIGUSR1 handler that writes this daemon's call counts and timings to `<name>.json`, and then resets
    them. Does nothing if measuring is off."""
    target = directory()
    if target is None:
        return

    def write(number: int, frame: object) -> None:
        report = json.dumps({"spans": _totals, "slowest": _slowest, "cpu": time.process_time(), **_longest})
        durable.write(target / f"{name}.json", report.encode(), 0o644)
        _totals.clear()
        _longest["stall"] = 0.0

    signal.signal(signal.SIGUSR1, write)


def watch_stalls() -> None:
    """Record the longest stall of the running event loop, if PYSWARM_STALLS is set. A stall is measured as the CPU time
    used between two ticks of a fast timer.
    """
    loop = asyncio.get_running_loop()

    def tick(before: float) -> None:
        now = time.thread_time()
        _longest["stall"] = max(_longest["stall"], now - before)
        loop.call_later(_TICK, tick, now)

    if os.environ.get("PYSWARM_STALLS"):
        tick(time.thread_time())


def timed[T](part: T, spans: dict[str, str]) -> T:
    """Wrap methods of the object `part` so that their calls are counted and timed, and return the object. `spans` maps
    method names to the names under which they are reported. Does nothing if measuring is off."""
    if directory() is not None:
        for method, span in spans.items():
            if hasattr(part, method):
                setattr(part, method, _measured(getattr(part, method), span))
    return part


def _measured(call: Callable[..., Any], span: str) -> Callable[..., Any]:  # Any: any method of any part
    def note(start: float) -> None:
        total = _totals.setdefault(span, [0, 0.0])
        total[0] += 1
        total[1] += (seconds := time.perf_counter() - start)
        _slowest[span] = max(_slowest.get(span, 0.0), seconds)

    @functools.wraps(call)
    async def asynchronous(*args: Any, **kwargs: Any) -> Any:
        start = time.perf_counter()
        try:
            return await call(*args, **kwargs)
        finally:
            note(start)

    @functools.wraps(call)
    def synchronous(*args: Any, **kwargs: Any) -> Any:
        start = time.perf_counter()
        try:
            return call(*args, **kwargs)
        finally:
            note(start)

    return asynchronous if inspect.iscoroutinefunction(call) else synchronous
