"""Keeps this node's network and HTTP proxy in step with its assignments."""

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence

from node_agent.task.cleanup import attempt
from node_agent.task.context import NodeContext
from node_agent.task.controls import TaskControls
from node_agent.task.supervisor import Supervisor
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.identity.workloads import CHANGES_IN_PLACE
from pyswarm.objects import (
    Assignments,
    Network,
    PeerTable,
    TaskState,
    terminal,
)

_log = logging.getLogger(__name__)
CONNECT_TIMEOUT = 10.0
"""Seconds allowed for connecting a running container to another network."""


class NetworkSync:
    """Applies the managers' network tables, and connects running containers to their networks."""

    def __init__(
        self, context: NodeContext, supervisors: Mapping[str, Supervisor], controls: TaskControls
    ) -> None:
        self._context = context
        self._supervisors = supervisors
        self._controls = controls
        self._assignments_changed = asyncio.Event()
        """Wakes the callers of `connected` each time the networks of standalone containers have been updated. To wake
        them, the event is set and then replaced with a new one.
        """

    def networks(self) -> Sequence[Network]:
        """Return the networks of this node's tasks."""
        return [table.network for table in self._context.dependencies.tables.networks.values()]

    def peers(self) -> PeerTable:
        return self._context.dependencies.tables.peers or PeerTable()

    async def apply(self) -> bool:
        local = {key: e.task for key, e in sorted(self._supervisors.items()) if not terminal(e.status.state)}
        tables = self._context.dependencies.tables
        try:
            await self._context.network.apply(dict(tables.networks), tables.ingress, local, self.peers())
        except PyswarmError, OSError:
            _log.exception("cannot apply the network configuration; will retry")
            return False
        self._context.proxy.take(tables.proxy)
        return True

    async def wait_for_proxy(self, assignments: Assignments) -> bool:
        """Wait until this node's HTTP proxy no longer sends requests to tasks that are about to stop, on any node.

        Returns False if the wait times out."""
        stopping = any(task.desired_state > TaskState.COMPLETE for task in assignments.tasks)
        # An acknowledgement also covers the tables of earlier messages, which the proxy may still be applying.
        if assignments.acknowledge or (stopping and assignments.proxy is not None):
            return await self._context.proxy.settled()
        return True

    async def reconnect(self) -> None:
        """Update the interfaces of running standalone containers whose networks have changed."""
        for id, supervisor in self._supervisors.items():
            networks = frozenset(attachment.network_id for attachment in supervisor.task.networks)
            if (
                CHANGES_IN_PLACE.holds(supervisor.task)
                and supervisor.running
                and networks != supervisor.container.connected
            ):
                await attempt("change its networks", id, supervisor.container.reconnect())
        self._assignments_changed.set()
        self._assignments_changed = asyncio.Event()

    async def connected(self, container: str, networks: Collection[str]) -> None:
        """Wait until a standalone container, if running, is on exactly these networks. Raises Unavailable on
        timeout."""
        wanted = frozenset(networks)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                while (task := self._controls.run_of(container)) and self._supervisors[
                    task
                ].container.connected != wanted:
                    await self._assignments_changed.wait()
        except TimeoutError:
            raise Unavailable(
                f"container {container} could not be connected to its networks within {CONNECT_TIMEOUT:.0f} s"
            ) from None

    async def repair(self) -> None:
        try:
            for drift in await self._context.network.repair():
                _log.warning("repaired an unexpected change to this node's network configuration: %s", drift)
        except PyswarmError, OSError:
            _log.exception("cannot check or repair this node's network configuration")
