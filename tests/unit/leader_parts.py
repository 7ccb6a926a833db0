"""Runs one of the leader's background tasks on a test manager. Stopping it and starting another simulates a leader
change."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pyswarm.plumbing.concurrency import end
from tests.unit.cli_manager import CliManager


@contextmanager
def part(manager: CliManager, run) -> Iterator[None]:
    async def start():
        return asyncio.create_task(run())

    task = call(manager, start())
    try:
        yield
    finally:
        assert not task.done(), task.exception()
        call(manager, end(task))


def call(manager: CliManager, coroutine):
    return asyncio.run_coroutine_threadsafe(coroutine, manager._loop).result(120)


def eventually(condition: Callable[[], object]):
    """Wait for a condition that depends on child processes, which start slowly on a busy machine."""
    deadline = time.monotonic() + 120
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.02)
    return found
