"""The Control methods that tell whether a drained node can be switched off."""

from __future__ import annotations

from dataclasses import dataclass

from manager.dispatcher.service import Dispatcher
from pyswarm.api import ConfirmRoutesResponse, Empty
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class DrainService:
    dispatcher: Dispatcher

    async def confirm_routes(self, request: Empty, peer: Peer) -> ConfirmRoutesResponse:
        return ConfirmRoutesResponse(unconfirmed=await self.dispatcher.confirm_routes())
