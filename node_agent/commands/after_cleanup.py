"""Delays the commands that need an unused volume or image until ended tasks have released theirs.

The agent reports a task's end before it releases the task's storage, so that a large writable layer does not delay the
replacement. The managers can therefore send such a command while the task still counts as a user on this node."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from node_agent.command_exchange import Exchange, Handler, Handlers
from pyswarm.api import node_commands as ask

_DELAYED = (
    ask.SettleVolume,
    ask.SettleVolumes,
    ask.LoadVolume,
    ask.ExportDockerVolume,
    ask.RemoveVolume,
    ask.GiveUpVolume,
    ask.PruneVolumes,
    ask.ForgetPreview,
    ask.RemoveImages,
    ask.PruneImages,
)


def after_cleanup(handlers: Handlers, wait_for_cleanup: Callable[[], Awaitable[None]]) -> Handlers:
    """Return the handlers, changed so that those which need an unused volume or image wait first."""

    async def delayed(handler: Handler, request: Any, exchange: Exchange) -> Any:  # Any: as in Handler
        await wait_for_cleanup()
        return await handler(request, exchange)

    return {
        request: partial(delayed, handler) if request in _DELAYED else handler
        for request, handler in handlers.items()
    }
