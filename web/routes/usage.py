"""Stream resource usage to the browser."""

from collections.abc import AsyncGenerator, Collection, Iterable
from contextlib import aclosing
from typing import cast

from aiohttp import web

from pyswarm.api import FiguresResponse, Use
from pyswarm.plumbing.message import own_fields
from web.request import Call, Route, json_response
from web.time_range import range_start


async def follow(call: Call) -> web.StreamResponse:
    """Stream the resource usage of each service, of each node's containers, and of each node's whole machine.

    The query parameter `service=ID` adds the usage of that service's tasks, and `hour=ID` adds that object's history
    for the last hour.
    """
    with_history = frozenset(call.texts("hour"))
    stream = cast("AsyncGenerator[FiguresResponse]", call.client.figures(call.texts("service")))
    async with call.socket() as socket, aclosing(stream) as found:
        async for message in found:
            await socket.send_json(
                {
                    "machine": _serialize_usages(message.machines, with_history),
                    "service": _serialize_usages(message.services, with_history),
                    "task": _serialize_usages(message.tasks, with_history),
                }
            )
    return socket.response


async def past(call: Call) -> web.Response:
    """Return the stored usage of a service or node."""
    periods = await call.client.past_usage(call.part("id"), range_start(call))
    rows = [
        {part.name: round(getattr(period, part.name), 3) for part in own_fields(period)} for period in periods
    ]
    return json_response({"periods": rows})


def _serialize_usages(uses: Iterable[Use], with_history: Collection[str]) -> dict[str, object]:
    return {use.id: _serialize_usage(use, use.id in with_history) for use in uses}


def _serialize_usage(use: Use, with_past: bool) -> dict[str, object]:
    """Serialize one object's usage: CPU in cores, and memory and disk in bytes.

    `with_past` adds the history of the last hour, which the managers send only in a stream's first message.
    """
    found: dict[str, object] = {"cpu": use.cpu, "memory": use.memory}
    if use.disk_size:
        found |= {"disk": use.disk, "disk_size": use.disk_size}
    if with_past and use.cpu_hour:
        found["hour"] = {
            "cpu": [round(cpu, 3) for cpu in use.cpu_hour],
            "memory": list(map(int, use.memory_hour)),
            "disk": list(map(int, use.disk_hour)),
        }
    return found


ROUTES = (
    Route("GET", "/api/usage", follow),
    Route("GET", "/api/usage/{id}", past),
)
