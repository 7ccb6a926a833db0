"""The Control service's method that opens and closes a stack."""

from dataclasses import dataclass

from manager.auth.permissions import Permissions
from manager.core import closing
from manager.core.controller import Controller
from manager.core.planner import Transaction
from pyswarm.api import SwitchStackRequest, SwitchStackResponse
from pyswarm.objects import Service
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class ClosingService:
    controller: Controller
    permissions: Permissions

    async def switch(self, request: SwitchStackRequest, peer: Peer) -> SwitchStackResponse:
        def write(tx: Transaction) -> SwitchStackResponse:
            closing.switch(tx, request.stack, is_open=request.is_open, original=request.original)
            view, stack = tx.view, tx.view.stack(request.stack)
            tasks = (task for service in stack.members(Service) for task in view.tasks_of_service(service.id))
            absent = {
                view.hostname(t.node_id) for t in tasks if holds_resources(t) and not view.is_ready(t.node_id)
            }
            return SwitchStackResponse(closure=stack.closure, absent=tuple(sorted(absent)))

        return await self.controller.submit(self.permissions.authorized(peer, write))
