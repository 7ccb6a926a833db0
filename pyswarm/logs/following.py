"""Followed logs have two parts: the past, which is merged by time, and new lines, which are sent as they arrive."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing

from pyswarm.api import LogMessage
from pyswarm.plumbing.concurrency import run_concurrently

Log = AsyncGenerator[LogMessage]

MAX_QUEUED_BATCHES = 8
"""The number of batches of lines that are buffered for a slow reader. Each is up to 256 KiB."""

LIVE = LogMessage(mark="live")


async def until_live(source: AsyncIterator[LogMessage]) -> AsyncGenerator[LogMessage]:
    """Yield the past part of a followed log. The source stays open for the rest."""
    async for message in source:
        if message.mark == "live":
            return
        yield message


async def interleaved(logs: Sequence[Log], later: AsyncGenerator[Log] | None = None) -> Log:
    """Yield the messages of several logs as they arrive, until all have ended. `later` yields further logs."""
    queue: asyncio.Queue[LogMessage | BaseException | None] = asyncio.Queue(MAX_QUEUED_BATCHES)

    async def pump(log: Log) -> None:
        async with aclosing(log):
            async for message in log:
                await queue.put(message)

    async def pump_all() -> None:
        try:
            async with asyncio.TaskGroup() as group:
                for log in logs:
                    group.create_task(pump(log))
                if later is not None:
                    async with aclosing(later):
                        async for log in later:
                            group.create_task(pump(log))
        except ExceptionGroup as errors:
            await queue.put(errors.exceptions[0])
        else:
            await queue.put(None)

    async with run_concurrently(pump_all()):
        while (message := await queue.get()) is not None:
            if isinstance(message, BaseException):
                raise message
            yield message
