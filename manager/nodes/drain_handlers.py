"""The methods that tell whether a node can be switched off."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from manager.images.keeper import ImageKeeper
from pyswarm.api import ConfirmRoutesResponse, Empty, HeldImagesResponse, NodeImagesRequest
from pyswarm.transport.rpc import Peer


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
