"""Stream the cluster's events: first those that the managers have kept, then new ones."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

from aiohttp import web

from pyswarm.plumbing.concurrency import together
from web.request import Call, Route
from web.time_range import range_start
from web.views.event_text import EventFormatter
lazy from pyswarm.client import Client

BATCH_DELAY = 0.05
"""Seconds for which events are batched."""
MAX_BATCH = 500


async def follow(call: Call) -> web.StreamResponse:
    async with (
        call.socket() as socket,
        aclosing(together(_lines(call.client, range_start(call)), MAX_BATCH, BATCH_DELAY)) as batches,
    ):
        async for batch in batches:
            await socket.send_json({"events": batch})
    return socket.response


async def _lines(client: Client, since: float) -> AsyncGenerator[dict[str, Any]]:
    formatter = EventFormatter()
    async for event in client.events(after=1, since=since, records=True):
        if (entry := formatter.format(event)) is not None and event.time >= since:
            yield entry


ROUTES = (Route("GET", "/api/events", follow),)
