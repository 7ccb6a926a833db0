"""Keeps the result of a test independent of the machine's speed."""

import asyncio
import math
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any
from unittest import mock

from tests.sim import clock

DEADLINE = 60.0
"""Seconds after which a wait in real time counts as a hang."""
NEVER = 3600.0
"""A value for a timeout of the product that must not expire. A test that waits for it fails at `DEADLINE`."""
_REFERENCE_SECONDS = 0.0035
"""The CPU time of `_slowdown`'s work on a fast, idle machine."""


def run_in_virtual_time[T](main: Coroutine[Any, Any, T]) -> T:
    """Run `main` on a loop that skips all waits, and that `SystemClock` follows. The marker `virtual_time` calls this.

    That loop gets no events from sockets or subprocesses, and runs the calls of `to_thread` in its own thread."""

    async def with_clock() -> T:
        loop, began = asyncio.get_running_loop(), math.ceil(time.time())
        virtual = SimpleNamespace(time=lambda: began + loop.time(), monotonic=loop.time)
        with mock.patch("pyswarm.plumbing.clock.time", virtual):
            return await main

    return clock.run(with_clock())


def eventually(condition: Callable[[], object]):
    """Wait for a condition, and return its value. Child processes start slowly on a busy machine."""
    deadline = time.monotonic() + 2 * DEADLINE
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.02)
    return found


async def until(condition: Callable[[], object]) -> None:
    """Wait for a condition that no event announces, such as another process's state, while the loop runs."""
    async with asyncio.timeout(DEADLINE):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.02)


def stall(seconds: float) -> None:
    """Let virtual time pass while nothing runs, as in a stopped process."""
    asyncio.get_running_loop()._virtual.now += seconds


@contextmanager
def cpu_limit(seconds: float) -> Iterator[None]:
    """Fail if the block computes for longer than this. The limit grows if the processor is slow at the moment."""
    before, start = _slowdown(), time.thread_time()
    yield
    used = time.thread_time() - start
    assert used < seconds * max(1.0, before, _slowdown()), f"it took {used:.1f} s of CPU time"


def _slowdown() -> float:
    start = time.thread_time()
    sum(len(str(number)) for number in range(20_000))
    return (time.thread_time() - start) / _REFERENCE_SECONDS
