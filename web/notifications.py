"""List the notification channels with their delivery state, and send a test message (administrators only)."""

from __future__ import annotations

from aiohttp import web

from web.request import Call, Route, answer

_SHOWN = ("service", "topics", "stacks", "delivered_at", "error", "dropped")


async def channels(call: Call) -> web.StreamResponse:
    return answer(
        [
            {"name": each.id, "waiting": len(each.outbox), **{name: getattr(each, name) for name in _SHOWN}}
            for each in await call.client.channels()
        ]
    )


async def send_test(call: Call) -> web.StreamResponse:
    await call.client.test_channel(call.part("name"))
    return answer({})


ROUTES = (
    Route("GET", "/api/channels", channels, needs="admin"),
    Route("POST", "/api/channels/{name}/test", send_test, needs="admin"),
)
