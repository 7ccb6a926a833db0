"""Remove stacks."""

from aiohttp import web

from web.request import Call, Route, json_response


async def remove(call: Call) -> web.StreamResponse:
    removed = await call.client.remove_stack(call.part("name"), only_preview=call.text("only") == "preview")
    return json_response({"removed": len(removed.actions)})


ROUTES = (Route("DELETE", "/api/stacks/{name}", remove, needs="operator"),)
