"""Event streams that resume after a leader change and catch up on the changes missed in between."""

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import cast

from pyswarm.api import EventMessage
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.remote.resuming import RetryWindow

LastEvents = dict[str, EventMessage]
"""The most recent event of each object, by which a resumed stream detects missed changes."""


async def objects(client: Client, filters: Sequence[tuple[str, str]]) -> AsyncGenerator[EventMessage]:
    """Yield an event for each existing object that matches `filters`, then an event with the action `synced`, then an
    event for each change. The matching objects are held in memory, so use only filters that match few objects."""
    known: LastEvents | None = None
    retries = RetryWindow()
    while True:
        found: LastEvents = {}
        synced = False
        try:
            stream = cast("AsyncGenerator[EventMessage]", client.events(filters, snapshot=True))
            async with aclosing(stream) as events:
                async for event in events:
                    if event.action == "exists":
                        found[event.id] = event
                    elif event.action == "synced":
                        retries.reset()
                        for each in (
                            (*found.values(), event) if known is None else missed_events(known, found)
                        ):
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
                retries.reset()
            await retries.wait(error)


def missed_events(
    before: Mapping[str, EventMessage], now: Mapping[str, EventMessage]
) -> Iterator[EventMessage]:
    """Compare two snapshots of the objects, and yield the events for the changes between them."""
    for id, event in now.items():
        if id not in before:
            yield replace(event, action="create")
        elif event.object != before[id].object:
            yield replace(event, action="update")
    for id, event in before.items():
        if id not in now:
            yield replace(event, action="remove")
