"""What tasks use, to the pages that show it."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Iterable
from contextlib import aclosing
from typing import cast

from aiohttp import web

from pyswarm.api import FiguresResponse, Use
from web.request import Call, Route


async def follow(call: Call) -> web.StreamResponse:
    """Of all nodes and services; with `service=ID` of each of its tasks, too, and with `hour=ID` of each minute of the
    last hour."""
    past = frozenset(call.texts("hour"))
    figures = cast("AsyncGenerator[FiguresResponse]", call.client.figures(call.texts("service")))
    async with call.socket() as socket, aclosing(figures) as found:
        async for message in found:
            await socket.send_json(
                {
                    "node": _uses(message.nodes, past),
                    "service": _uses(message.services, past),
                    "task": _uses(message.tasks, past),
                }
            )
    return socket.response


def _uses(uses: Iterable[Use], past: Collection[str]) -> dict[str, list[object]]:
    """By id: cores and bytes; in the first message also those of each minute of the last hour."""
    return {
        use.id: [
            use.cpu,
            use.memory,
            [round(cpu, 3) for cpu in use.cpu_hour],
            list(map(int, use.memory_hour)),
        ]
        if use.cpu_hour and use.id in past
        else [use.cpu, use.memory]
        for use in uses
    }


ROUTES = (Route("GET", "/api/figures", follow),)
