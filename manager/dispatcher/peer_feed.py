"""Adds the peer table to the agents' assignment streams.

A change always travels with a node's next update, so that no network table names a peer that the node does not know.
In a large cluster the other nodes get it a little later, so that a wave of joins costs few messages."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from manager.core.state import View
from manager.networks.data_path.peers import PeerDirectory
from pyswarm.objects import Assignments, PeerTable

MAX_IMMEDIATE = 50
"""The number of nodes up to which all get a change at once."""
MESSAGE_RATE = 500
"""The most messages per second that carry only a change of the peer table, in a larger cluster."""


class PeerFeed:
    def __init__(self, send: Callable[[str, Assignments], None]) -> None:
        """`send` must pass its update through `completed`."""
        self.directory = PeerDirectory()
        self._send = send
        self._sent: dict[str, PeerTable] = {}
        self._timer: asyncio.TimerHandle | None = None

    def open(self, view: View, node_id: str, assignments: Assignments) -> Assignments:
        """Start a node's stream, and return its first message."""
        self.close(node_id)
        self.refresh(view)
        self.announce()
        self._sent[node_id] = self.directory.table
        return replace(assignments, peers=self.directory.table)

    def close(self, node_id: str) -> None:
        self._sent.pop(node_id, None)

    def refresh(self, view: View) -> None:
        """Bring the table up to date. Call this before sending the updates of a commit, and `announce` afterwards."""
        self.directory.refresh(view)

    def completed(self, node_id: str, update: Assignments) -> Assignments:
        """Return an update as the node must get it."""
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
