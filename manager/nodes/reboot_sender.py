"""Tells a node to reboot its machine when `manager.nodes.reboots` has decided so. Runs on the leader."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.nodes.reboots import enter
from pyswarm.api.node_commands import Reboot
from pyswarm.errors import Busy, Conflict, PyswarmError, Unavailable
from pyswarm.objects import Node, Reason
from pyswarm.rules.nodes.reboots import awaits_program, find_obstacle
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

ANSWER_TIMEOUT = 20.0
RETRY_DELAY = 2.0
MAX_CONFIRMATIONS = 5
AskNode = Callable[[str, Reboot, float], Awaitable[object]]
"""Sends the command to a node with a timeout, and returns its answer or the error."""


@dataclass(frozen=True)
class RebootSender:
    controller: Controller
    ask_node: AskNode
    confirm_routes: Callable[[], Awaitable[Collection[str]]]
    """Returns the nodes that have not confirmed the current routes in time."""

    async def run(self) -> None:
        while True:
            await self.controller.until(_has_due_node)
            if node := await self.controller.read(_find_due_node):
                await self._wait_for_routes()
                await self._send(node)
            await asyncio.sleep(RETRY_DELAY)

    async def _wait_for_routes(self) -> None:
        """Let the proxies learn the moved replicas while there is a leader. A stuck node only delays the reboot."""
        for _ in range(MAX_CONFIRMATIONS):
            if not await self.confirm_routes():
                return
            await asyncio.sleep(RETRY_DELAY)

    async def _send(self, node: Node) -> None:
        """The command names the boot that it ends, so a new leader may send it again."""
        # Another manager may have been lost since the decision.
        if await self.controller.read(lambda view: find_obstacle(node, list(view.nodes()), view.settings)):
            return
        # The time limit may have ended the reboot while the routes were confirmed.
        if not await self.controller.read(lambda view: _is_due(view, view.node(node.id))):
            return
        answer = await self.ask_node(node.id, Reboot(boot_id=node.status.boot_id), ANSWER_TIMEOUT)
        if not isinstance(answer, PyswarmError):
            await self._record(partial(_end_wait, node.id))
            await self.controller.until(lambda view: not _is_due(view, view.node(node.id)))
        elif isinstance(answer, Busy):
            await self._record(partial(_wait, node.id, reason(Code.REBOOT_AWAITS_PROGRAM, detail=answer)))
        elif not isinstance(answer, Unavailable):  # a shutdown that overtakes the answer is no refusal
            await self._record(partial(_fail, node.id, reason(Code.REBOOT_REFUSED, detail=answer)))

    async def _record(self, change: Callable[[Transaction], None]) -> None:
        with suppress(Conflict, Unavailable):
            await self.controller.submit(change)


def _is_due(view: View, node: Node | None) -> bool:
    if node is None or node.reboot is None or node.reboot.phase != "rebooting":
        return False
    return node.status.boot_id == node.reboot.boot_id and view.is_ready(node.id)


def _find_due_node(view: View) -> Node | None:
    return next((node for node in view.nodes() if node.reboot and _is_due(view, node)), None)


def _has_due_node(view: View) -> bool:
    return _find_due_node(view) is not None


def _fail(node_id: str, failure: Reason, tx: Transaction) -> None:
    node = tx.view.node(node_id)
    if node and node.reboot and _is_due(tx.view, node):
        tx.put(replace(node, reboot=enter(node.reboot, "failed", tx.now, failure)))


def _wait(node_id: str, awaited: Reason, tx: Transaction) -> None:
    node = tx.view.node(node_id)
    if node and node.reboot and _is_due(tx.view, node) and node.reboot.reason != awaited:
        tx.put(replace(node, reboot=replace(node.reboot, reason=awaited)))


def _end_wait(node_id: str, tx: Transaction) -> None:
    """Start the phase again, so that the wait for a program does not use up the time for the boot."""
    node = tx.view.node(node_id)
    if node and node.reboot and _is_due(tx.view, node) and awaits_program(node.reboot):
        tx.put(replace(node, reboot=enter(node.reboot, "rebooting", tx.now)))
