"""Create and remove networks, secrets and configs. A secret's content is never returned."""

from __future__ import annotations

from collections.abc import Mapping

from aiohttp import web

from pyswarm.errors import Invalid
from pyswarm.objects import KINDS, Kind
from pyswarm.specs import ConfigSpec, NetworkSpec, SecretSpec
from web.request import Call, Route, json_response

_KINDS: Mapping[str, Kind] = {"networks": "network", "secrets": "secret", "configs": "config"}


async def create(call: Call) -> web.StreamResponse:
    given = await call.body()
    name, data = given.get("name"), given.get("data", "")
    if not isinstance(name, str) or not name.strip() or not isinstance(data, str):
        raise Invalid("a name is required")
    kind = _KINDS[call.part("kind")]
    spec: NetworkSpec | SecretSpec | ConfigSpec
    if kind == "network":
        spec = NetworkSpec(name=name.strip(), attachable=True)
    elif kind == "secret":
        spec = SecretSpec(name=name.strip(), data=data.encode())
    else:
        spec = ConfigSpec(name=name.strip(), data=data.encode())
    return json_response({"id": (await call.client.create(spec)).id}, 201)


async def remove(call: Call) -> web.StreamResponse:
    kind = _KINDS[call.part("kind")]
    found = await call.get_object(KINDS[kind])
    await call.client.remove(kind, found.id)
    return json_response({})


ROUTES = (
    Route("POST", "/api/{kind:networks|secrets|configs}", create, needs="operator"),
    Route("DELETE", "/api/{kind:networks|secrets|configs}/{id}", remove, needs="operator"),
)
