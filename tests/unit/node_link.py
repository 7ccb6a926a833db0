"""A client that is connected straight to a node's real image commands, and counts the bytes between them."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, nullcontext
from typing import Any

from node_agent.command_exchange import Handlers
from node_agent.commands.run import Commands
from pyswarm.api import NodeCommand, NodeReply


class NodeLink:
    def __init__(self, handlers: Handlers) -> None:
        self._commands = Commands(handlers)
        self.client: Any = self
        self.bytes = 0
        self.breaks_after: int | None = None
        """The number of bytes after which the client's messages stop arriving."""

    async def command(self, inputs: AsyncIterator[NodeCommand]) -> AsyncGenerator[NodeReply]:
        async def counted() -> AsyncIterator[NodeCommand]:
            async for message in inputs:
                self.bytes += len(message.data)
                if self.breaks_after is not None and self.bytes > self.breaks_after:
                    return
                yield message

        async with aclosing(self._commands.run(await anext(inputs), counted())) as replies:
            async for reply in replies:
                self.bytes += len(reply.data)
                yield reply


class NoOwnership:
    """Runs the builds of a fake image store, which has no images to record."""

    async def record_build(self, request, build):
        return await build()


class EndlessBudget:
    """Runs the builds of a fake image store, which takes no space."""

    receiving = nullcontext

    async def run(self, activity, work, progress):
        return await work()
