"""Lists the times to which a stack can return."""

from __future__ import annotations

from dataclasses import dataclass

from manager.auth.permissions import Permissions
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.moments.recording import list_binds
from pyswarm.api import MomentsRequest, MomentsResponse
from pyswarm.errors import NoSuchObject
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class MomentCatalog:
    controller: Controller
    permissions: Permissions
    factory: ObjectFactory
    broker: LogBroker

    async def moments(self, request: MomentsRequest, peer: Peer) -> MomentsResponse:
        """Raises NoSuchObject if the caller may not view the stack."""

        def read(view: View) -> MomentsResponse:
            if not request.stack or not self.permissions.access(view, peer).may("viewer", request.stack):
                raise NoSuchObject("stack", request.stack)
            moments = (moment for moment in view.stack(request.stack).moments if not moment.is_pending)
            return MomentsResponse(moments=tuple(moments), uncovered=tuple(list_binds(view, request.stack)))

        return await self.controller.read_latest(read)
