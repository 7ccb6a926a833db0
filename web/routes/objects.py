"""The web UI's route `GET /api/objects/{kind}/{id}`, which returns one cluster object with all its fields."""

from typing import cast

from aiohttp import web

from pyswarm.errors import NoSuchObject
from pyswarm.objects import KINDS, Kind
from web.request import Call, Route, json_response
from web.views.serialize import full


async def get_object(call: Call) -> web.StreamResponse:
    kind = call.part("kind")
    if kind not in KINDS:
        raise NoSuchObject("kind of object", kind)
    found = await call.get_object(KINDS[cast("Kind", kind)])
    return json_response(full(found))


ROUTES = (Route("GET", "/api/objects/{kind}/{id}", get_object),)
