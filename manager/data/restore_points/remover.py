"""Makes the nodes put what is left of removed volumes (`Node.removed_volumes`) into their trash.

The client that removes a volume deletes its data from the nodes that are up, and reports the sizes. This worker
completes the removal if a node was away or the client was interrupted."""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.transfers.transfer import ask_node
from pyswarm.api.node_commands import TrashRemovedVolume
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node, Volume
from pyswarm.objects.nodes import RemovedVolume
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)

CLIENT_TIME = 30.0
"""Seconds that the client gets to delete the data, which frees the space at once, unless the name is needed again."""
CHECK_PERIOD = 0.5
ANSWER_TIMEOUT = 15.0


@dataclass(eq=False)
class VolumeRemover:
    """Completes the removals of volumes, while this manager is the leader."""

    _controller: Controller
    _broker: LogBroker
    _clock: Clock

    async def run(self) -> None:
        wakeup = asyncio.Event()
        with self._controller.on_change(_has_removals, wakeup.set):
            while True:
                wakeup.clear()
                while nodes := await self._controller.read(_nodes_with_removals):
                    async with asyncio.TaskGroup() as group:
                        for node in nodes:
                            group.create_task(self._clear_node(node))
                    await asyncio.sleep(CHECK_PERIOD)
                await wakeup.wait()

    async def _clear_node(self, node: Node) -> None:
        due = await self._controller.read(partial(_due, node=node, now=self._clock.now()))
        if done := [removal for removal in due if await self._trash(node, removal)]:
            with suppress(PyswarmError):  # they stay due, and are safe to repeat
                await self._controller.submit(partial(_record_done, node_id=node.id, done=done))

    async def _trash(self, node: Node, removal: RemovedVolume) -> bool:
        """Ask the node to give up the data, and return whether the removal is settled."""
        request = TrashRemovedVolume(
            name=removal.name,
            volume_id=removal.volume_id,
            removed_at=removal.at,
            sent_at=self._clock.now(),
            skips_trash=removal.skips_trash,
        )
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT):
                await ask_node(self._broker, node.id, request)
        except (PyswarmError, TimeoutError) as error:  # a returning node first has to stop its old tasks
            log.debug("node %s still has the removed volume %s: %s", node.hostname_or_id, removal.name, error)
            return False
        return True


def _nodes_with_removals(view: View) -> list[Node]:
    return [node for node in view.nodes() if node.removed_volumes and view.is_ready(node.id)]


def _due(view: View, node: Node, now: float) -> list[RemovedVolume]:
    return [
        removal
        for removal in node.removed_volumes
        if removal.skips_trash or now >= removal.at + CLIENT_TIME or _is_needed(view, removal.name)
    ]


def _is_needed(view: View, name: str) -> bool:
    has_service = any(not service.pending_delete for service in view.services_with_volume(name))
    return has_service or view.by_name(Volume, name) is not None


def _record_done(tx: Transaction, node_id: str, done: Sequence[RemovedVolume]) -> None:
    if (node := tx.view.node(node_id)) is None:
        return
    remaining = tuple(removal for removal in node.removed_volumes if removal not in done)
    # A node that was away has listed the volumes again.
    gone = {removal.name for removal in done}
    listed = tuple(name for name in node.description.volumes if name not in gone)
    tx.put(replace(node, removed_volumes=remaining, description=replace(node.description, volumes=listed)))


def _has_removals(change: Changed) -> bool:
    return isinstance(change.after, Node) and bool(change.after.removed_volumes)
