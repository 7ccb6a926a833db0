"""Resumes streams from the managers after a lost connection or a leader change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.errors import Unavailable
from pyswarm.logs.batches import unpacked
from pyswarm.logs.position import Position

if TYPE_CHECKING:
    from pyswarm.client import Client

RETRY_FOR = 30.0
"""Seconds without a leader after which a stream fails."""
PAUSE = 0.2
"""Seconds between two attempts."""


class RetryWindow:
    """Paces the attempts to reopen a stream, and gives up after `seconds` without success."""

    def __init__(self, seconds: float = RETRY_FOR) -> None:
        self._seconds = seconds
        self._since: float | None = None

    def reset(self) -> None:
        """Record that the stream works again."""
        self._since = None

    async def wait(self, error: Unavailable) -> None:
        """Wait until the next attempt, or raise `error` if the time is up."""
        now = asyncio.get_running_loop().time()
        self._since = now if self._since is None else self._since
        if now - self._since > self._seconds:
            raise error
        await asyncio.sleep(PAUSE)


async def log_lines(
    client: Client,
    request: LogsRequest,
    *,
    whole: bool = True,
    position: Position | None = None,
    retry_for: float = RETRY_FOR,
) -> AsyncGenerator[LogMessage]:
    """Yield each log line exactly once. With `request.follow`, an interrupted stream is resumed where it stopped.

    With `whole=False`, partial lines are yielded as they were written instead of being joined. Pass the `position` of
    an earlier call to skip the lines that it yielded.
    """
    position, retries = position or Position(request), RetryWindow(retry_for)
    while True:
        rest = replace(position.rest(), follow=request.follow)
        source = client.logs(rest) if whole else unpacked(client.log_batches(rest))
        try:
            async with aclosing(cast("AsyncGenerator[LogMessage]", source)) as messages:
                async for message in messages:
                    retries.reset()
                    if position.is_new(message):
                        yield message
            return
        except Unavailable as error:
            if not request.follow:
                raise
            await retries.wait(error)
