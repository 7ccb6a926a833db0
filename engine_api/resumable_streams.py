"""Streams of the leading manager that go on under the next one: what was missed meanwhile is made up for."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import cast

from pyswarm.api import EventMessage, LogMessage, LogsRequest
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.logs.batches import unpacked
from pyswarm.logs.position import Position

PATIENCE = 30.0
"""Seconds without a leader after which a stream breaks off."""
PAUSE = 0.2

Known = dict[str, EventMessage]
"""The last event of each object."""


class RetryWindow:
    """The time since a stream was cut."""

    def __init__(self) -> None:
        self._since: float | None = None

    def over(self) -> None:
        self._since = None

    async def wait(self, error: Unavailable) -> None:
        """Until it is worth trying again. Raises the error when that has taken too long."""
        now = asyncio.get_running_loop().time()
        self._since = now if self._since is None else self._since
        if now - self._since > PATIENCE:
            raise error
        await asyncio.sleep(PAUSE)


async def objects(client: Client, filters: Sequence[tuple[str, str]]) -> AsyncGenerator[EventMessage]:
    """All that exists, `synced`, then each change. For filters that few objects pass: they are remembered."""
    known: Known | None = None
    trouble = RetryWindow()
    while True:
        found: Known = {}
        synced = False
        try:
            stream = cast("AsyncGenerator[EventMessage]", client.events(filters, snapshot=True))
            async with aclosing(stream) as events:
                async for event in events:
                    if event.action == "exists":
                        found[event.id] = event
                    elif event.action == "synced":
                        trouble.over()
                        for each in (*found.values(), event) if known is None else missed(known, found):
                            yield each
                        known, synced = found, True
                    else:
                        if event.action == "remove":
                            found.pop(event.id, None)
                        else:
                            found[event.id] = event
                        yield event
            return
        except Unavailable as error:
            if synced:
                trouble.over()
            await trouble.wait(error)


def missed(before: Mapping[str, EventMessage], now: Mapping[str, EventMessage]) -> Iterator[EventMessage]:
    """What has happened to objects between two looks at them."""
    for id, event in now.items():
        if id not in before:
            yield replace(event, action="create")
        elif event.object != before[id].object:
            yield replace(event, action="update")
    for id, event in before.items():
        if id not in now:
            yield replace(event, action="remove")


async def lines(
    client: Client, request: LogsRequest, *, whole: bool = True, position: Position | None = None
) -> AsyncGenerator[LogMessage]:
    """Logs; those that are followed go on where they were cut, each line once. Unless `whole`, lines come in the pieces
    in which they were written. `position` is that of an earlier call for the same."""
    position, trouble = position or Position(request), RetryWindow()
    while True:
        rest = replace(position.rest(), follow=request.follow)
        source = client.logs(rest) if whole else unpacked(client.log_batches(rest))
        try:
            async with aclosing(cast("AsyncGenerator[LogMessage]", source)) as messages:
                async for message in messages:
                    trouble.over()
                    if position.is_new(message):
                        yield message
            return
        except Unavailable as error:
            if not request.follow:
                raise
            await trouble.wait(error)
