"""Remove stacks."""

from __future__ import annotations

from aiohttp import web

from pyswarm.remote.change_risks import check_openings
from pyswarm.risks.questions import list_questions
from pyswarm.stack_names import stack_filter
from web.request import Call, Route, json_response


async def remove(call: Call) -> web.StreamResponse:
    members = await call.client.services([stack_filter(call.part("name"))])
    call.confirm(
        list_questions(await check_openings(call.client, removed=[service.id for service in members]))
    )
    removed = await call.client.remove_stack(call.part("name"), only_preview=call.text("only") == "preview")
    return json_response({"removed": len(removed.actions)})


ROUTES = (Route("DELETE", "/api/stacks/{name}", remove, needs="operator"),)
