"""Adds the peer table to the agents' assignment streams.

A change always travels with a node's next update, so that no network table names a peer that the node does not know.
In a large cluster the other nodes get it a little later, so that a wave of joins costs few messages."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from manager.data_path import legacy
from manager.data_path.peers import PeerDirectory
from manager.state import View
from pyswarm.compatibility import Feature, supports
from pyswarm.data_path import needs_tunnel
from pyswarm.objects import Assignments, Node, PeerTable

MAX_IMMEDIATE = 50
"""The number of nodes up to which all get a change at once."""
MESSAGE_RATE = 500
"""The most messages per second that carry only a change of the peer table, in a larger cluster."""


class PeerFeed:
    def __init__(self, send: Callable[[str, Assignments], None], restart: Callable[[str], None]) -> None:
        """`send` must pass its update through `completed`. `restart` ends a node's stream."""
        self.directory = PeerDirectory()
        self._send, self._restart = send, restart
        self._sent: dict[str, PeerTable] = {}
        self._hidden: dict[str, frozenset[str]] = {}
        """For each agent without the peer table, the nodes that are left out of its tables."""
        self._encrypting = False
        self._timer: asyncio.TimerHandle | None = None

    def open(self, view: View, node_id: str, assignments: Assignments) -> Assignments:
        """Start a node's stream, and return its first message."""
        self.close(node_id)
        self.refresh(view)
        self.announce()
        if (node := view.node(node_id)) is not None and not supports(node, Feature.PEER_TABLE):
            self._hidden[node_id] = self._hidden_from(node)
            return self.completed(view, node_id, assignments)
        self._sent[node_id] = self.directory.table
        return replace(assignments, peers=self.directory.table)

    def close(self, node_id: str) -> None:
        self._sent.pop(node_id, None)
        self._hidden.pop(node_id, None)

    def refresh(self, view: View) -> None:
        """Bring the table up to date. Call this before sending the updates of a commit, and `announce` afterwards."""
        if not self.directory.refresh(view):
            return
        table = self.directory.table
        self._encrypting = any(needs_tunnel(table.policy.send, peer) for peer in table.peers)
        for node_id, before in self._hidden.items():
            if (node := view.node(node_id)) is not None and (hidden := self._hidden_from(node)) != before:
                self._hidden[node_id] = hidden
                self._restart(node_id)

    def _hidden_from(self, node: Node) -> frozenset[str]:
        return legacy.hidden_addresses(self.directory.table, node) if self._encrypting else frozenset()

    def completed(self, view: View, node_id: str, update: Assignments) -> Assignments:
        """Return an update as the node must get it."""
        if hidden := self._hidden.get(node_id):
            return legacy.without_nodes(view, update, hidden)
        table = self.directory.table
        if self._sent.get(node_id, table) is table:
            return update
        self._sent[node_id] = table
        return replace(update, peers=self.directory.change)

    def announce(self) -> None:
        """Send the table's change to the nodes that have not got it with an update."""
        if self.directory.change is None or self._timer is not None:
            return
        if len(self._sent) <= MAX_IMMEDIATE:
            self._flush()
        else:
            self._timer = asyncio.get_running_loop().call_later(len(self._sent) / MESSAGE_RATE, self._flush)

    def _flush(self) -> None:
        self._timer = None
        for node_id in [id for id, table in self._sent.items() if table is not self.directory.table]:
            self._send(node_id, Assignments(complete=False))
        self.directory.forget_change()
