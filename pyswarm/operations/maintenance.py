"""Turns a stack's maintenance page on or off, and waits until the proxies confirm it."""

from functools import partial

from pyswarm.api import MaintenanceRequest, MaintenanceResponse
from pyswarm.errors import Conflict
from pyswarm.remote.changes import changes, read_until
lazy from pyswarm.client import Client

CONFIRM_TIMEOUT = 20.0
_CHECK_PERIOD = 0.2


async def switch_maintenance(client: Client, request: MaintenanceRequest) -> MaintenanceResponse:
    """Raises Conflict unless each ready node's proxy confirms the change, which stays stored in any case."""
    stack, state = request.stack, await client.maintenance(request)
    if state.pending:
        read = partial(client.maintenance, MaintenanceRequest(stack=stack))
        states = changes(client, read, poll=_CHECK_PERIOD, timeout=CONFIRM_TIMEOUT)
        state = await read_until(states, lambda state: not state.pending)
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
