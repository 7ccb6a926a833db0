"""Keeps a node serving until its addresses have left DNS and resolvers' caches, before it stops."""

import asyncio
from collections.abc import Awaitable, Callable

from pyswarm.api import Withdrawal
from pyswarm.errors import PyswarmError
from pyswarm.operations.events import LeavingDns, OnDrainEvent

POLL_INTERVAL = 0.5
TIMEOUT = 60.0
"""Seconds after which the node stops waiting for a provider that has not removed its addresses, or for managers
that no longer answer."""


async def wait_until_withdrawn(ask: Callable[[], Awaitable[Withdrawal]], on_event: OnDrainEvent) -> list[str]:
    """Poll `ask` until visitors no longer get the node's addresses. Returns a warning if they may still get them.

    Managers that never answer keep no records that could be waited for."""
    try:
        state = await ask()
    except PyswarmError:
        return []
    now = asyncio.get_running_loop().time
    started_at = answered_at = now()
    while state.pending or state.seconds:
        if state.pending and now() >= started_at + TIMEOUT:
            return [_warning(state.error or "the DNS provider is slow")]
        on_event(LeavingDns(state))
        await asyncio.sleep(POLL_INTERVAL)
        try:
            state, answered_at = await ask(), now()
        except PyswarmError as error:
            if now() >= (started_at if state.pending else answered_at) + TIMEOUT:
                return [_warning(str(error))]
    return []


def _warning(cause: str) -> str:
    return f"DNS may still send visitors to this node ({cause}): see `pyswarm domain dns`"
