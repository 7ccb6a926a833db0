"""Dispatches a node command to its handler and streams the replies."""

import json
from collections.abc import AsyncIterator

from node_agent.command_exchange import Exchange, Handler, Handlers
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import NodeRequest, read
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.plumbing.concurrency import run_concurrently


class Commands:
    """All commands that a node supports."""

    def __init__(self, *tables: Handlers) -> None:
        self._handlers = {
            request.verb: (request, handler) for table in tables for request, handler in table.items()
        }

    async def run(self, command: NodeCommand, rest: AsyncIterator[NodeCommand]) -> AsyncIterator[NodeReply]:
        """Run a node command, and yield its progress and data as they are produced, then its result or error.

        `rest` is the command's input stream.
        """
        exchange = Exchange(command, rest)
        try:
            request, handler = self._request(command)
            async with run_concurrently(handler(request, exchange)) as (work,):
                async for reply in exchange.replies(work):
                    yield reply
                yield NodeReply(kind="result", text=json.dumps(work.result()))
        except PyswarmError as error:
            yield NodeReply.of_error(error)

    def _request(self, command: NodeCommand) -> tuple[NodeRequest[object], Handler]:
        found = self._handlers.get(command.verb)
        if found is None:
            raise Invalid(
                f"this node does not know the command {command.verb!r}: it may run an older version; see "
                "`pyswarm upgrade`"
            )
        request, handler = found
        return read(request, command.args), handler
