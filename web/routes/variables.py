"""List, read, set and remove the variables that are stored with a stack."""

import asyncio
from collections.abc import Mapping

from aiohttp import web

from pyswarm.client import Client
from pyswarm.errors import Invalid, NoSuchObject, PyswarmError, Unconfirmed
from pyswarm.operations.redeploying import redeploy_commit
from pyswarm.rules.stacks.repositories import runs_other_files
from web.forms import Form
from web.request import Call, Changed, Route, json_response
from web.routes import deploying
from web.routes.releases import fetch_files
lazy from compose import dotenv
lazy from compose.errors import Source
lazy from compose.files import MAX_ENV_BYTES


async def parse_variables(text: str) -> dict[str, str]:
    """Parse text in the format of `.env`, without this process's environment. Raises Invalid with the line number."""
    if len(text.encode()) > MAX_ENV_BYTES:
        raise Invalid(
            f"the variables are larger than {MAX_ENV_BYTES >> 10} KiB: use secrets for large values"
        )
    return await asyncio.to_thread(dotenv.parse_typed, Source("Variables", text.removeprefix("\ufeff")))


async def list_names(call: Call) -> web.StreamResponse:
    return json_response(sorted(await call.client.variables(call.part("name"))))


async def _save(call: Call, values: Mapping[str, str]) -> web.Response:
    """Store the variables. With `deploy`, also deploy the commit or the files that the stack runs."""
    client, stack = call.client, call.part("name")
    await client.change_variables(stack, values)
    if call.text("deploy") != "true":
        return json_response({})
    try:
        return json_response(await _redeploy(client, stack))
    except Unconfirmed:
        raise  # the browser asks, and repeats the request
    except PyswarmError as error:
        raise Invalid(f"the variables are saved, but {stack} was not deployed: {error}") from None


async def _redeploy(client: Client, stack: str) -> Mapping[str, object]:
    source = await client.git_source(stack)
    if source is not None and not runs_other_files(await client.revisions(stack)):
        await redeploy_commit(client, source, asks=True)
        return {"from_git": True}
    files = await fetch_files(client, stack, unedited=True)
    upload = deploying.read({**files, "stack": stack, "resolve": False, "keep_changes": True})
    return await deploying.deploy_upload(client, upload)


async def add(call: Call) -> web.StreamResponse:
    variables = await parse_variables(Form(await call.body()).text("variables"))
    if not variables:
        raise Invalid("no variable was given: write NAME=value on each line")
    return await _save(call, variables)


async def read_value(call: Call) -> web.StreamResponse:
    name, variables = call.part("variable"), await call.client.variables(call.part("name"), reveal=True)
    if name not in variables:
        raise NoSuchObject("variable", name)
    return json_response({"value": variables[name]})


async def set_value(call: Call) -> web.StreamResponse:
    """Set a variable. The value that the user saw is in the body's `seen`, because URLs end up in logs."""
    form, name = Form(await call.body()), call.part("variable")
    if "seen" in form.fields:
        stored = (await call.client.variables(call.part("name"), reveal=True)).get(name, "")
        if stored not in (form.text("seen"), form.text("value")):
            raise Changed(f"{name} was changed in the meantime, so nothing was done", stored)
    return await _save(call, {name: form.text("value")})


async def remove(call: Call) -> web.StreamResponse:
    await call.client.change_variables(call.part("name"), unset=[call.part("variable")])
    return json_response({})


ROUTES = (
    Route("GET", "/api/stacks/{name}/variables", list_names),
    Route("POST", "/api/stacks/{name}/variables", add, needs="operator"),
    Route("GET", "/api/stacks/{name}/variables/{variable}", read_value, needs="operator"),
    Route("POST", "/api/stacks/{name}/variables/{variable}", set_value, needs="operator"),
    Route("DELETE", "/api/stacks/{name}/variables/{variable}", remove, needs="operator"),
)
