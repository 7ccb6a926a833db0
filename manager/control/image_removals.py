"""Passes a user's removal of images through the table of risks, although it changes no stored object."""

from collections.abc import AsyncGenerator, AsyncIterator, Collection, Sequence
from contextlib import aclosing, asynccontextmanager, nullcontext
from dataclasses import dataclass, field

from manager.auth import command_permissions
from manager.auth.permissions import Permissions
from manager.control.streams import AgentStreams
from manager.core.controller import Controller
from manager.core.staged import Disks
from manager.images import effects
from manager.images.inventory import Inventory
from manager.images.removals import find_only_copies
from pyswarm.api import Effect, NodeCommand, NodeReply
from pyswarm.api.node_commands import RemoveImages, read
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class ImageRemovals:
    controller: Controller
    permissions: Permissions
    inventory: Inventory
    streams: AgentStreams
    _busy_nodes: list[str] = field(default_factory=list[str], init=False)
    """The node of each removal in progress. Otherwise two removals could each count on the other's copy."""

    async def command(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        """Send any node command. Raises Unconfirmed for a removal with a risk that it does not accept."""
        first = await anext(messages, NodeCommand())

        async def all_messages() -> AsyncIterator[NodeCommand]:
            yield first
            async for message in messages:
                yield message

        guard = self._removing(first, peer) if first.verb == RemoveImages.verb else nullcontext()
        async with guard, aclosing(self.streams.command(all_messages(), peer)) as replies:
            async for reply in replies:
                yield reply

    async def rehearse(self, command: NodeCommand, peer: Peer) -> list[str]:
        """Return `Disks.removed_images` for a command that is not sent. Raises PermissionDenied as it would."""
        if command.verb != RemoveImages.verb:
            return []
        await self._authorize(command, peer)
        return await self._survey(command, await self._find_node(command, peer), ())

    async def describe(self, command: NodeCommand, peer: Peer) -> Sequence[Effect]:
        """Return the effects of a command that is not sent. Raises PermissionDenied as it would."""
        await self._authorize(command, peer)
        node_id = await self._find_node(command, peer)
        return await effects.describe(self.inventory, self.controller.state.view, node_id, command)

    async def _authorize(self, command: NodeCommand, peer: Peer) -> None:
        await self.controller.read(
            lambda view: command_permissions.authorize(self.permissions.access(view, peer), view, command)
        )

    @asynccontextmanager
    async def _removing(self, command: NodeCommand, peer: Peer) -> AsyncGenerator[None]:
        node_id = await self._find_node(command, peer)
        others = tuple(self._busy_nodes)
        self._busy_nodes.append(node_id)
        try:
            if images := await self._survey(command, node_id, others):
                disks = Disks(removed_images=images)
                check = self.permissions.authorized(peer, lambda _: None, command.accepted_risks, disks)
                await self.controller.submit(check)
            yield
        finally:
            self._busy_nodes.remove(node_id)

    async def _find_node(self, command: NodeCommand, peer: Peer) -> str:
        return (
            (await self.permissions.find("node", command.node, peer)).id
            if command.node
            else self.streams.node_id
        )

    async def _survey(self, command: NodeCommand, node_id: str, others: Collection[str]) -> list[str]:
        request = read(RemoveImages, command.args)
        return await find_only_copies(self.inventory, self.controller.state.view, node_id, request, others)
