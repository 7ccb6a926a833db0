"""GET /events: streams changes in the cluster as they happen."""

import asyncio
import json
import math
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing

from aiohttp import web

from engine_api.events.local_events import KEY
from engine_api.events.object_cache import ObjectCache
from engine_api.events.to_json import Message, checked, passes, time_nano
from engine_api.http.own_node import own_node
from engine_api.http.request import Call, Route, caller, start_stream
from pyswarm.client import ending
from pyswarm.errors import Invalid, Unavailable
from pyswarm.plumbing.concurrency import run_concurrently, within
from pyswarm.remote.resuming import RetryWindow

ROUNDING = 1000
"""Nanoseconds by which an event's `timeNano` can differ from the time that the leader has for it."""
EARLIEST = 2 * ROUNDING
"""A timestamp earlier than all events. It is not 0, because 0 means that no past events are wanted."""
HISTORY_TIMEOUT = 30.0
"""The maximum number of seconds to wait for the cluster's past events, so that they can be merged in order with the
events that this process recorded."""


async def events(call: Call) -> web.StreamResponse:
    """Handle `docker events`: stream events to the client, up to the time `until` if that parameter is given.

    With the `since` parameter, the stream starts with the past events that the leader and this process still have.

    The handler subscribes to events before it sends the response headers. A client that has received the headers
    therefore misses no later event.
    """
    filters = checked(call.filters())
    known, since = call.request.app[KEY], _since(call)
    if 0 < call.nanos("until") < since:
        raise Invalid(
            f"`since` time ({call.text('since')}) cannot be after `until` time ({call.text('until')})"
        )
    user = caller(call.request)
    # Local events are not attributed to stacks, so they cannot be filtered by a user's permissions.
    restricted = user is not None and user.role == "user"
    node = await own_node(call)
    restricted = restricted or node not in ("", call.backend.config.node_id)  # they happen on this node

    async def write(message: Message) -> None:
        if passes(message, filters):
            await response.write(json.dumps(message, separators=(",", ":")).encode() + b"\n")

    with known.listen() as local_events:
        history = deque(known.since(since) if since and not restricted else ())
        replayed, last = asyncio.Event(), call.nanos("until") or math.inf

        async def of_clients() -> None:
            await within(HISTORY_TIMEOUT if history else 0, replayed.wait())
            await _write_history(history, last, write)
            async for message in local_events:
                if not restricted:
                    await write(message)

        async with aclosing(_cluster_events(call, node, replayed)) as changes:
            await anext(changes, None)  # the stream may already have ended
            response = await start_stream(call, "application/json")
            async with run_concurrently(of_clients()):
                async for message in changes:
                    await _write_history(history, message["timeNano"], write)
                    await write(message)
                await _write_history(history, last, write)
    await response.write_eof()
    return response


def _since(call: Call) -> int:
    """Return the Unix nanoseconds from which to replay past events, or 0 if the client wants no past events.

    As in dockerd, two kinds of request get all past events: those with `since=0`, and those with `until` but no
    `since`.
    """
    return max(call.nanos("since"), EARLIEST) if call.text("since") or call.text("until") else 0


async def _write_history(
    history: deque[Message], timestamp: float, write: Callable[[Message], Awaitable[None]]
) -> None:
    """Write the past events up to `timestamp` (Unix nanoseconds)."""
    while history and history[0]["timeNano"] <= timestamp:
        await write(history.popleft())


async def _cluster_events(call: Call, node: str, replayed: asyncio.Event) -> AsyncGenerator[Message]:
    """Yield the Docker events for the cluster's objects, resuming after leader changes. If `node` is set, the
    containers of other nodes are left out.

    The first message is empty. It signals that the stream is ready, and that every later event will be delivered. If
    the client asked for past events (`since`), `replayed.set()` is called after the last past event.
    """
    first, last = _since(call), call.nanos("until")
    since, until = (first and first - ROUNDING) / 1e9, (last and last + ROUNDING) / 1e9
    memory, retries = ObjectCache(node), RetryWindow()
    if since:
        await memory.preload(call.client)
        memory.synced = True
        yield {}
    while True:
        # The snapshot shows what an update changed; for past events that is unknown.
        source = call.client.events(
            after=1 if since and not memory.disconnected else 0,
            snapshot=not since or memory.disconnected,
            marked=True,
            since=since,
            until=until,
        )
        try:
            async with aclosing(
                ending(source, until, call.backend.clock.now, past=bool(since), on_replayed=replayed.set)
            ) as changes:
                async for event in changes:
                    retries.reset()
                    if event.action == "synced" and not memory.synced:
                        memory.synced = True
                        yield {}
                        continue
                    converted = memory.messages(event)
                    if not first <= time_nano(event.time) <= (last or math.inf):
                        continue
                    for message in converted:
                        yield message
            return
        except Unavailable as error:
            memory.mark_disconnected()
            await retries.wait(error)


ROUTES = (Route("GET", "/events", events),)
