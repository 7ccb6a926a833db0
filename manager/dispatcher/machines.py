"""Machines whose agents are silent: as long as one answers, its containers may run on, and so do their connections.

A node whose agent is not heard is DOWN, and its tasks are started elsewhere. To clients its containers are lost only
when the machine is: until then nobody resets what is open to them (`NodeStatus.answers`, `Member.lost`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from manager.controller import Controller
from manager.planner import Transaction
from manager.state import Changed, View
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Node, NodeState

PERIOD = 2.0
"""Seconds between two looks at such machines."""
SILENCES = 2
"""Looks without an answer, one after the other, that count as the machine's end."""
Answering = Callable[[Collection[str]], Awaitable[Collection[str]]]
"""Which of some machines (IP addresses) answer."""


class SilentMachines:
    """Looks at the machines of nodes that are down, for as long as they answer."""

    def __init__(self, controller: Controller, answering: Answering) -> None:
        self._controller = controller
        self._answering = answering
        self._silences: dict[str, int] = {}
        """By the node's id: how often in a row its machine has not answered."""
        self._some = asyncio.Event()

    async def run(self) -> None:
        """For as long as this manager leads."""
        self._controller.observe(self._observe)
        self._follow(await self._controller.read(lambda view: list(view.nodes())))
        while True:
            await self._some.wait()
            await self._look()
            await asyncio.sleep(PERIOD)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        self._follow([changed.after for changed in changes if isinstance(changed.after, Node)])

    def _follow(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            if _watched(node):
                self._silences.setdefault(node.id, 0)
        if self._silences:
            self._some.set()

    async def _look(self) -> None:
        addresses = await self._controller.read(self._addresses)
        there = await self._answering({address for address in addresses.values() if address})
        for id, address in addresses.items():
            self._silences[id] = 0 if address in there else self._silences[id] + 1
            if self._silences[id] >= SILENCES:
                with suppress(Conflict, Unavailable):  # the next look does it
                    await self._controller.submit(lambda tx, id=id: _gone(tx, id))

    def _addresses(self, view: View) -> dict[str, str]:
        """Of the machines to look at. The others are not followed any more."""
        nodes = [node for id in self._silences if (node := view.get(Node, id)) is not None and _watched(node)]
        self._silences = {node.id: self._silences[node.id] for node in nodes}
        if not nodes:
            self._some.clear()
        return {node.id: node.status.addr for node in nodes}


def _watched(node: Node) -> bool:
    return node.status.state == NodeState.DOWN and node.status.answers


def _gone(tx: Transaction, id: str) -> None:
    node = tx.view.get(Node, id)
    if node is not None and _watched(node):
        tx.put(replace(node, status=replace(node.status, answers=False)))
