"""The one queue that takes data off the nodes (`Node.removed_volumes`): removed volumes become restore points, and
expired restore points and unfinished data are deleted."""

import asyncio
import logging
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.inventory import forget_point, record_reported
from manager.data.transfers.transfer import ask_node
from pyswarm.api.node_commands import GiveUpVolume, KeptVolume
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.objects import Node
from pyswarm.objects.nodes import RemovedVolume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)

CHECK_PERIOD = 0.5
ANSWER_TIMEOUT = 15.0
CLIENT_WAIT = 5.0


@dataclass(eq=False)
class VolumeRemover:
    """Works the queue off, while this manager is the leader."""

    _controller: Controller
    _broker: LogBroker
    _clock: Clock
    _turns: defaultdict[str, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))

    async def run(self) -> None:
        wakeup = asyncio.Event()
        with self._controller.on_change(_has_removals, wakeup.set):
            while True:
                wakeup.clear()
                has_work = await self._clear_nodes()
                await (asyncio.sleep(CHECK_PERIOD) if has_work else wakeup.wait())

    async def finish(self) -> None:
        """Have the nodes that are up do their part now, so that whoever has removed a volume finds its name free."""
        await within(CLIENT_WAIT, self._clear_nodes())

    async def _clear_nodes(self) -> bool:
        """Ask each node once, and return whether any had work."""
        nodes = await self._controller.read(_nodes_with_removals)
        await asyncio.gather(*(self._clear_node(node.id) for node in nodes))
        return bool(nodes)

    async def _clear_node(self, node_id: str) -> None:
        async with self._turns[node_id]:
            node = await self._controller.read(lambda view: view.node(node_id))
            done: list[tuple[RemovedVolume, KeptVolume | None]] = []
            unmade: set[str] = set()
            for removal in node.removed_volumes if node else ():
                try:
                    if removal.name in unmade:
                        raise Conflict("an earlier step has yet to give the data that name")
                    done.append((removal, await self._ask(node_id, removal)))
                except (PyswarmError, TimeoutError) as error:
                    # A returning node first has to stop its old tasks.
                    log.debug("node %s still has the removed volume %s: %s", node_id, removal.name, error)
                    unmade.add(removal.kept_as.name if removal.kept_as else "")
            if done:
                with suppress(PyswarmError):  # they stay due, and are safe to repeat
                    await self._controller.submit(partial(_record_done, node_id=node_id, done=done))

    async def _ask(self, node_id: str, removal: RemovedVolume) -> KeptVolume | None:
        request = GiveUpVolume(
            name=removal.name,
            volume_id=removal.volume_id,
            removed_at=removal.at,
            sent_at=self._clock.now(),
            skips_trash=removal.is_for_good,
            kept_as=removal.kept_as.name if removal.kept_as else "",
            labels=removal.kept_as.labels if removal.kept_as else {},
        )
        async with asyncio.timeout(ANSWER_TIMEOUT):
            return await ask_node(self._broker, node_id, request)


def _nodes_with_removals(view: View) -> list[Node]:
    return [node for node in view.nodes() if node.removed_volumes and view.is_ready(node.id)]


def _record_done(tx: Transaction, node_id: str, done: list[tuple[RemovedVolume, KeptVolume | None]]) -> None:
    for removal, kept in done:
        if kept:
            record_reported(tx, kept, node_id)
        elif removal.kept_as:  # the volume was empty
            forget_point(tx, removal.kept_as.name)
    if (node := tx.view.node(node_id)) is None:
        return
    settled = [removal for removal, _ in done]
    remaining = tuple(removal for removal in node.removed_volumes if removal not in settled)
    # A node that was away has listed the volumes again.
    gone = {removal.name for removal in settled}
    listed = tuple(name for name in node.description.volumes if name not in gone)
    tx.put(replace(node, removed_volumes=remaining, description=replace(node.description, volumes=listed)))


def _has_removals(change: Changed) -> bool:
    return isinstance(change.after, Node) and bool(change.after.removed_volumes)
