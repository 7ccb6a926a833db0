"""Node routes."""

from collections.abc import Mapping
from typing import Any

from aiohttp import web

from engine_api import structs
from engine_api.http.request import Call, Route, done, json_response
from engine_api.structs.issuers import with_issuer
from pyswarm.objects import Node


async def ls(call: Call) -> web.Response:
    return json_response([_node_json(each) for each in await call.client.nodes(call.filters())])


async def inspect(call: Call) -> web.Response:
    return json_response(_node_json(await call.client.get(Node, call.part("id"))))


def _node_json(node: Node) -> Mapping[str, Any]:
    shown = structs.node(node)
    description = shown["Description"]
    return {**shown, "Description": {**description, "TLSInfo": with_issuer(description["TLSInfo"])}}


async def update(call: Call) -> web.Response:
    node = await call.current(Node)
    await call.client.update(node, structs.node_spec(await call.body(), node.spec))
    return done()


async def remove(call: Call) -> web.Response:
    await call.client.remove("node", call.part("id"), force=call.flag("force"))
    return done()


ROUTES = (
    Route("GET", "/nodes", ls),
    Route("GET", "/nodes/{id}", inspect),
    Route("POST", "/nodes/{id}/update", update),
    Route("DELETE", "/nodes/{id}", remove),
)
