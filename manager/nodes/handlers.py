"""The methods that queue nodes for a reboot, and tell whether a node can be switched off."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.writes import dry_run
from manager.images.keeper import ImageKeeper
from manager.nodes.reboot_requests import refusal, stage_reboots
from manager.nodes.reboot_sender import ANSWER_TIMEOUT, AskNode
from pyswarm.api import (
    ConfirmRoutesResponse,
    Empty,
    HeldImagesResponse,
    NodeImagesRequest,
    RebootNodesRequest,
    RisksResponse,
)
from pyswarm.api.node_commands import Reboot
from pyswarm.errors import PyswarmError
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class RebootService:
    controller: Controller
    permissions: Permissions
    ask_node: AskNode

    async def reboot(self, request: RebootNodesRequest, peer: Peer) -> RisksResponse:
        """Queue all the nodes, or none if one of them could not reboot."""
        stage = self.permissions.authorized(
            peer, partial(stage_reboots, request=request), request.accepted_risks
        )
        for node in await self.controller.submit(partial(dry_run, stage)):
            answer = await self.ask_node(
                node.id, Reboot(boot_id=node.status.boot_id, dry=True), ANSWER_TIMEOUT
            )
            if isinstance(answer, PyswarmError):
                raise refusal(node, str(answer))

        def write(tx: Transaction) -> RisksResponse:
            stage(tx)
            return RisksResponse(risks=tx.risks)

        return await self.controller.submit(write)


@dataclass(frozen=True)
class DrainService:
    list_unconfirmed: Callable[[], Awaitable[tuple[str, ...]]]
    """`Dispatcher.confirm_routes`"""
    image_keeper: ImageKeeper

    async def confirm_routes(self, request: Empty, peer: Peer) -> ConfirmRoutesResponse:
        return ConfirmRoutesResponse(unconfirmed=await self.list_unconfirmed())

    async def node_images(self, request: NodeImagesRequest, peer: Peer) -> HeldImagesResponse:
        return await self.image_keeper.list_held(request.node_id)

    async def held_images(self, request: Empty, peer: Peer) -> HeldImagesResponse:
        """Answer a node that is about to leave."""
        return await self.image_keeper.list_held(peer.node_id)
