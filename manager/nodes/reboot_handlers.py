"""The Control method that queues nodes for a reboot."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.writes import dry_run
from manager.nodes.reboot_requests import refusal, stage_reboots
from manager.nodes.reboot_sender import ANSWER_TIMEOUT, AskNode
from pyswarm.api import RebootNodesRequest, RisksResponse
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
