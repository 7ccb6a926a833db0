"""Keeps the records of kept volumes true to the nodes, which also keep data by themselves, and let it give way."""

import asyncio
import logging
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.removal import forget_copies
from manager.data.transfers.transfer import ask_node
from manager.data.transfers.work import record_kept
from manager.mounts.removed_volumes import has_removed_data
from pyswarm.api.node_commands import KeptVolume, ListKeptVolumes
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node, NodeDescription, Volume
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.volumes.kept_data import INFIX, cause_in, is_kept, is_unfinished, lifetime
from pyswarm.specs import VolumeSpec

log = logging.getLogger(__name__)

PAUSE = 0.5
RETRY_PERIOD = 60.0
ANSWER_TIMEOUT = 15.0


@dataclass(eq=False)
class KeptDataInventory:
    """Asks a node for its kept volumes when its description disagrees with the records. Runs only on the leader.

    A description alone proves nothing, because it may be older than a record."""

    _controller: Controller
    _broker: LogBroker
    _checked: dict[str, NodeDescription] = field(default_factory=dict[str, NodeDescription])
    """The description that each node had when it was last asked."""

    async def run(self) -> None:
        wakeup = asyncio.Event()
        with self._controller.on_change(_describes_node, wakeup.set):
            while True:
                wakeup.clear()
                doubts = await self._controller.read(self._find_doubts)
                await asyncio.gather(*(self._check(node, expected) for node, expected in doubts))
                await asyncio.sleep(PAUSE)
                await within(RETRY_PERIOD, wakeup.wait())

    def _find_doubts(self, view: View) -> list[tuple[Node, list[Volume]]]:
        """Return the nodes to ask, each with the kept volumes that it must have by now."""
        settled = (v for v in view.volumes() if is_kept(v) and not (is_unfinished(v) or v.move))
        on_node, doubts = group_by(settled, lambda kept: kept.node_id), list[tuple[Node, list[Volume]]]()
        for node in view.nodes():
            pending = {removal.kept_as.name for removal in node.removed_volumes if removal.kept_as}
            expected = [kept for kept in on_node.get(node.id, ()) if kept.spec.name not in pending]
            described = {name for name in node.description.volumes if INFIX in name}
            disagrees = described != {kept.spec.name for kept in expected}
            if disagrees and view.is_ready(node.id) and self._checked.get(node.id) != node.description:
                doubts.append((node, expected))
        return doubts

    async def _check(self, node: Node, expected: Sequence[Volume]) -> None:
        removing = {removal.name for removal in node.removed_volumes}
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT):
                found = await ask_node(self._broker, node.id, ListKeptVolumes())
            found = [kept for kept in found if kept["name"] not in removing]
            await self._controller.submit(partial(_correct, node_id=node.id, expected=expected, found=found))
            self._checked[node.id] = node.description
        except (PyswarmError, TimeoutError) as error:
            log.debug("node %s has not listed its restore points: %s", node.hostname_or_id, error)


def _correct(
    tx: Transaction, node_id: str, expected: Collection[Volume], found: Sequence[KeptVolume]
) -> None:
    names = {kept["name"] for kept in found}
    for before in expected:
        kept = tx.view.get(Volume, before.id)
        if kept and kept.spec.name not in names and kept.node_id == node_id and not kept.move:
            log.warning(
                "node %s no longer has the restore point %s", tx.view.hostname(node_id), kept.spec.name
            )
            forget_point(tx, kept.spec.name)
    for kept in found:
        record_reported(tx, kept, node_id)


def record_reported(tx: Transaction, kept: KeptVolume, node_id: str) -> None:
    """Record a kept volume that a node has reported, unless it is known."""
    name, labels, node = kept["name"], kept["labels"], tx.view.node(node_id)
    if node is None or has_removed_data(node, name) or tx.view.by_name(Volume, name):
        return
    cause, original = cause_in(labels), tx.view.by_name(Volume, labels[KEPT_OF])
    # The leader may be about to record it, which must give the same result.
    if cause == "replaced" and original:
        record_kept(tx, original, name, node_id)
        return
    spec, expires_at = VolumeSpec(name=name, labels=labels), tx.now + lifetime(cause)
    volume = Volume(id=tx.view.new_id(), spec=spec, node_id=node_id, stored_on=node_id)
    tx.put(replace(volume, kept_at=kept["at"], expires_at=expires_at))


def forget_point(tx: Transaction, name: str) -> None:
    """Delete the record of a kept volume whose data its node does not have."""
    if (kept := tx.view.by_name(Volume, name)) and is_kept(kept):
        tx.delete(kept)
        forget_copies(tx, name)


def _describes_node(change: Changed) -> bool:
    before, after = change.of(Node)
    return after is not None and (
        before is None or (before.description, before.status.state) != (after.description, after.status.state)
    )
