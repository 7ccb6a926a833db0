"""List the notification channels with their delivery state, and send a test message (administrators only)."""

from __future__ import annotations

from aiohttp import web

from web.request import Call, Route, json_response

_VISIBLE_FIELDS = ("service", "topics", "stacks", "delivered_at", "error", "dropped")


async def channels(call: Call) -> web.StreamResponse:
    return json_response(
        [
            {
                "name": channel.id,
                "waiting": len(channel.outbox),
                **{name: getattr(channel, name) for name in _VISIBLE_FIELDS},
            }
            for channel in await call.client.channels()
        ]
    )


async def send_test(call: Call) -> web.StreamResponse:
    await call.client.test_channel(call.part("name"))
    return json_response({})


ROUTES = (
    Route("GET", "/api/channels", channels, needs="admin"),
    Route("POST", "/api/channels/{name}/test", send_test, needs="admin"),
)
