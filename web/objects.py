"""Return one object with all its fields."""

from __future__ import annotations

from typing import cast

from aiohttp import web

from pyswarm.errors import NotFound
from pyswarm.objects import KINDS, Kind
from web.request import Call, Route, answer
from web.serialize import whole


async def one(call: Call) -> web.StreamResponse:
    kind = call.part("kind")
    if kind not in KINDS:
        raise NotFound(f"no such kind of object: {kind}")
    found = await call.named(KINDS[cast("Kind", kind)])
    return answer(whole(found))


ROUTES = (Route("GET", "/api/objects/{kind}/{id}", one),)
