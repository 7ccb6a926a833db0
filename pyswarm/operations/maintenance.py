"""Turns a stack's maintenance page on or off, and waits until the proxies confirm it."""

import asyncio

from pyswarm.api import MaintenanceRequest, MaintenanceResponse
from pyswarm.errors import Conflict
lazy from pyswarm.client import Client

CONFIRM_TIMEOUT = 20.0
_CHECK_PERIOD = 0.2


async def switch_maintenance(client: Client, request: MaintenanceRequest) -> MaintenanceResponse:
    """Raises Conflict unless each ready node's proxy confirms the change, which stays stored in any case."""
    stack, loop = request.stack, asyncio.get_running_loop()
    state = await client.maintenance(request)
    deadline = loop.time() + CONFIRM_TIMEOUT
    while state.pending and loop.time() < deadline:
        await asyncio.sleep(_CHECK_PERIOD)
        state = await client.maintenance(MaintenanceRequest(stack=stack))
    if state.is_on != (request.action == "on"):
        raise Conflict(f"another request has changed the maintenance of {stack} meanwhile")
    stored = f"maintenance of {stack} is {request.action}"
    if state.pending:
        raise Conflict(
            t"{stored}, but the proxy on {', '.join(state.pending)} has not confirmed that: see `pyswarm domain ls`"
        )
    if state.is_on and not state.confirmed:
        raise Conflict(t"{stored}, but no node runs a proxy: see `pyswarm domain ls`")
    return state
