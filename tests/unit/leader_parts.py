"""Runs one of the leader's background tasks on a test manager. Stopping it and starting another simulates a leader
change."""

import asyncio
from collections.abc import Iterator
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
