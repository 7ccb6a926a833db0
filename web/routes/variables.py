"""List, read, set and remove the variables that are stored with a stack."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from aiohttp import web

from pyswarm.errors import Invalid, NoSuchObject
from web.forms import Form
from web.request import Call, Route, json_response


async def parse_variables(text: str) -> dict[str, str]:
    """Parse text in the format of `.env`, without this process's environment. Raises Invalid with the line number."""
    from compose import dotenv
    from compose.errors import Source
    from compose.files import MAX_ENV_BYTES

    if len(text.encode()) > MAX_ENV_BYTES:
        raise Invalid(
            f"the variables are larger than {MAX_ENV_BYTES >> 10} KiB: use secrets for large values"
        )
    return await asyncio.to_thread(dotenv.parse_typed, Source("Variables", text.removeprefix("\ufeff")))


async def list_names(call: Call) -> web.StreamResponse:
    return json_response(sorted(await call.client.variables(call.part("name"))))


async def _change(call: Call, values: Mapping[str, str], unset: Sequence[str] = ()) -> web.Response:
    await call.client.change_variables(call.part("name"), values, unset=unset)
    return json_response({})


async def add(call: Call) -> web.StreamResponse:
    variables = await parse_variables(Form(await call.body()).text("variables"))
    if not variables:
        raise Invalid("no variable was given: write NAME=value on each line")
    return await _change(call, variables)


async def read_value(call: Call) -> web.StreamResponse:
    name, variables = call.part("variable"), await call.client.variables(call.part("name"), reveal=True)
    if name not in variables:
        raise NoSuchObject("variable", name)
    return json_response({"value": variables[name]})


async def set_value(call: Call) -> web.StreamResponse:
    value = Form(await call.body()).text("value")
    return await _change(call, {call.part("variable"): value})


async def remove(call: Call) -> web.StreamResponse:
    return await _change(call, {}, unset=[call.part("variable")])


ROUTES = (
    Route("GET", "/api/stacks/{name}/variables", list_names),
    Route("POST", "/api/stacks/{name}/variables", add, needs="operator"),
    Route("GET", "/api/stacks/{name}/variables/{variable}", read_value, needs="operator"),
    Route("POST", "/api/stacks/{name}/variables/{variable}", set_value, needs="operator"),
    Route("DELETE", "/api/stacks/{name}/variables/{variable}", remove, needs="operator"),
)
