"""What changes in the cluster, as it happens."""

from __future__ import annotations

import asyncio
import json
import math
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing

from aiohttp import web

from engine_api.events.local_events import KEY
from engine_api.events.object_cache import Memory
from engine_api.events.to_json import Message, checked, passes
from engine_api.http.request import Call, Route, begun, caller
from pyswarm.client import ending
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import Invalid, Unavailable
from pyswarm.remote.resuming import RetryWindow

PAST = 0.5
"""Seconds that the cluster's past has to come, so that it is told in order with this process's."""


async def events(call: Call) -> web.StreamResponse:
    """With `since` those first that the leader and this process still know; ends at `until`. Whoever has read the
    answer's head hears of all that happens from then on."""
    filters = checked(call.filters())
    known, since = call.request.app[KEY], call.moment("since")
    if 0 < call.moment("until") < since:
        raise Invalid(
            f"`since` time ({call.text('since')}) cannot be after `until` time ({call.text('until')})"
        )
    person = caller(call.request)
    # What clients did to containers and images is not told apart by stacks.
    stranger = person is not None and person.role == "user"

    async def write(message: Message) -> None:
        if passes(message, filters):
            await response.write(json.dumps(message, separators=(",", ":")).encode() + b"\n")

    with known.listen() as deeds:
        past = deque(known.since(since) if since and not stranger else ())

        async def of_clients() -> None:
            await asyncio.sleep(PAST if past else 0)
            await _until(past, math.inf, write)
            async for message in deeds:
                if not stranger:
                    await write(message)

        async with aclosing(_of_the_cluster(call)) as changes:
            await anext(changes, None)  # it may have ended already
            response = await begun(call, "application/json")
            async with run_concurrently(of_clients()):
                async for message in changes:
                    await _until(past, message["timeNano"], write)
                    await write(message)
                await _until(past, (call.moment("until") or math.inf) * 1e9, write)
    await response.write_eof()
    return response


async def _until(past: deque[Message], moment: float, write: Callable[[Message], Awaitable[None]]) -> None:
    """Write those of the past that were before a moment (Unix nanoseconds)."""
    while past and past[0]["timeNano"] <= moment:
        await write(past.popleft())


async def _of_the_cluster(call: Call) -> AsyncGenerator[Message]:
    """What the managers' objects tell, whoever leads. The first message is an empty one: from then on nothing is
    missed."""
    since, until = call.moment("since"), call.moment("until")
    memory, retries = Memory(), RetryWindow()
    if since:
        await memory.recall(call.client)
        memory.begun = True
        yield {}
    while True:
        # What exists tells what an update has changed; of the past that is not known.
        source = call.client.events(
            after=1 if since and not memory.cut else 0, snapshot=not since or memory.cut, marked=True
        )
        try:
            async with aclosing(
                ending(source, until, call.backend.clock.now, past=bool(since), marked=True)
            ) as changes:
                async for event in changes:
                    retries.reset()
                    if event.action == "synced" and not memory.begun:
                        memory.begun = True
                        yield {}
                        continue
                    told = memory.messages(event)
                    if event.time < since or (until and event.time > until):
                        continue
                    for message in told:
                        yield message
            return
        except Unavailable as error:
            memory.cut_off()
            await retries.wait(error)


ROUTES = (Route("GET", "/events", events),)
