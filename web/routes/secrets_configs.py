"""Create and remove networks, secrets and configs. A secret's content is never returned."""

from collections.abc import Mapping

from aiohttp import web

from pyswarm.objects import KINDS, Kind
from pyswarm.specs import ConfigSpec, NetworkSpec, SecretSpec
from web.forms import Form
from web.request import Call, Route, json_response

_KINDS: Mapping[str, Kind] = {"networks": "network", "secrets": "secret", "configs": "config"}


async def create(call: Call) -> web.StreamResponse:
    form = Form(await call.body())
    name, labels = form.new_object()
    spec: NetworkSpec | SecretSpec | ConfigSpec
    match _KINDS[call.part("kind")]:
        case "network":
            spec = NetworkSpec(name=name, labels=labels, attachable=True)
        case "secret":
            spec = SecretSpec(name=name, labels=labels, data=form.text("data").encode())
        case _:
            spec = ConfigSpec(name=name, labels=labels, data=form.text("data").encode())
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
