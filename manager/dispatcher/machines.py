"""Probes the machines of nodes that are down, to learn whether their containers may still be running.

A node whose agent misses its heartbeats is DOWN, and its tasks are rescheduled. The node's containers may still be
serving requests, so other nodes keep their open connections to those containers as long as the machine answers probes
(`NodeStatus.answers`). Once the machine stops answering, the other nodes are told that its tasks are lost
(`Member.lost`), and they reset those connections."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.networks.data_path.addressing import probe_address
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Node, NodeState

PERIOD = 2.0
"""Seconds between probes."""
MAX_MISSED_PROBES = 2
"""The number of consecutive unanswered probes after which a machine counts as lost."""
Probe = Callable[[Collection[str]], Awaitable[Collection[str]]]
"""Takes IP addresses, and returns those whose machines answer."""


class MachineProber:
    """Checks whether a node's machine is still reachable after its agent has stopped sending heartbeats. Probing ends
    once the machine stops answering."""

    def __init__(
        self,
        controller: Controller,
        probe_hosts: Probe,
        tunnel_reaches: Callable[[str], bool],
    ) -> None:
        """`tunnel_reaches` stands in for the probe of a node behind NAT."""
        self._tunnel_reaches = tunnel_reaches
        self._controller = controller
        self._probe_hosts = probe_hosts
        self._missed_probes: dict[str, int] = {}
        """The number of consecutive unanswered probes, by node id."""
        self._has_targets = asyncio.Event()

    async def run(self) -> None:
        """Probe machines until cancelled, which happens when this manager loses leadership."""
        self._controller.observe(self._observe)
        self._follow(await self._controller.read(lambda view: list(view.nodes())))
        while True:
            await self._has_targets.wait()
            await self._probe()
            await asyncio.sleep(PERIOD)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        self._follow([changed.after for changed in changes if isinstance(changed.after, Node)])

    def _follow(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            if _watched(node):
                self._missed_probes.setdefault(node.id, 0)
        if self._missed_probes:
            self._has_targets.set()

    async def _probe(self) -> None:
        addresses = await self._controller.read(self._addresses)
        responding = await self._probe_hosts({address for address in addresses.values() if address})
        for id, address in addresses.items():
            answers = address in responding if address else self._tunnel_reaches(id)
            self._missed_probes[id] = 0 if answers else self._missed_probes[id] + 1
            if self._missed_probes[id] >= MAX_MISSED_PROBES:
                with suppress(Conflict, Unavailable):  # the next probe retries
                    await self._controller.submit(lambda tx, id=id: _mark_lost(tx, id))

    def _addresses(self, view: View) -> dict[str, str]:
        """Return a mapping from node id to address for the machines that still need probing. Forget all other nodes."""
        nodes = [
            node for id in self._missed_probes if (node := view.get(Node, id)) is not None and _watched(node)
        ]
        self._missed_probes = {node.id: self._missed_probes[node.id] for node in nodes}
        if not nodes:
            self._has_targets.clear()
        return {node.id: probe_address(node) for node in nodes}


def _watched(node: Node) -> bool:
    return node.status.state == NodeState.DOWN and node.status.answers


def _mark_lost(tx: Transaction, id: str) -> None:
    node = tx.view.get(Node, id)
    if node is not None and _watched(node):
        tx.put(replace(node, status=replace(node.status, answers=False)))
