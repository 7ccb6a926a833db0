"""Replicates a group of volumes to another node from a single snapshot, so that the replicas are consistent with each
other."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from manager.core.broker import LogBroker
from manager.core.state import View
from manager.data.replicas.replication import DueReplication
from manager.data.transfers.stored_data import protect_replica, require_data
from manager.data.transfers.transfer import (
    Copy,
    ask_node,
    copy_between,
    first_data,
    freeze_hooks_of,
    open_command,
    result_of,
)
from manager.data.transfers.work import KeptData
from manager.mounts.volume_generations import copy_on
from pyswarm.api import AnswerInput, NodeCommand
from pyswarm.api.node_commands import SettleVolumes, SnapshotVolumes
from pyswarm.errors import PyswarmError
from pyswarm.objects import Volume, VolumeCopy
from pyswarm.plumbing.clock import Clock, IdSource
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.volumes.generations import generation_of, to_json

CLEANUP_TIMEOUT = 5.0
"""Seconds to wait for the target to remove the partial data of a failed copy."""
LONG_PASS = 10.0
"""A duration in seconds. Replication first copies the volumes while they are in use, and then pauses their containers
to snapshot what has changed meanwhile. If the first copy takes longer than this, a second, incremental copy is made
before the pause, so that fewer changes remain for the snapshot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replicated:
    """The outcome of a `GroupCopy`."""

    copy: VolumeCopy
    """The record of the new replica, the same for each volume."""
    kept: KeptData


async def send_group(
    broker: LogBroker,
    clock: Clock,
    ids: IdSource,
    volumes: Sequence[Volume],
    copies: Sequence[Copy],
    *,
    known: Mapping[str, str],
) -> VolumeCopy:
    """Carry out the copies of one node's volumes, so that all show the same point in time. Their targets must still
    settle them. `known` has the last transfer that a target has of a volume. The result has no `node_id`.

    Each volume is first copied while its containers keep running. Then one snapshot of all the volumes is taken, and
    the changes since the first copy are sent."""
    for _ in range(2):
        started_at = clock.monotonic()
        known = {copy.name: await copy.transfer(ids.new_id(), known.get(copy.name, "")) for copy in copies}
        if clock.monotonic() - started_at < LONG_PASS:
            break
    at, number = clock.now(), ids.new_id()
    hooks = {volume.spec.name: freeze_hooks_of(volume.spec) for volume in volumes}
    request = SnapshotVolumes(number=number, since=known, hooks=hooks)
    async with open_command(broker, volumes[0].node_id, request, eof=False) as snapshot:
        freeze = float(await first_data(snapshot))
        for copy in copies:
            await copy.send_staged(number, known[copy.name])
        await snapshot.send(AnswerInput(command=NodeCommand(eof=True)))
        await result_of(snapshot)
    return VolumeCopy(node_id="", at=at, known=number, freeze=freeze)


class GroupCopy:
    """Replicates a group of volumes to one target node, so that all replicas show the same point in time.

    After `send_group`, the target switches to all the new replicas together."""

    def __init__(self, view: View, broker: LogBroker, due: DueReplication) -> None:
        self._broker = broker
        self._volumes = {volume.spec.name: volume for volume in due.volumes}
        self._source, self._target = due.volumes[0].node_id, due.node_id
        self._source_node, self._target_node = view.node(self._source), view.node(self._target)
        self._copies = {name: copy_between(view, broker, v, due.node_id) for name, v in self._volumes.items()}

    async def run(self, clock: Clock, ids: IdSource) -> Replicated:
        """Create or update the volumes' replicas on the target node.

        If this fails, the partly received data is discarded, and the node keeps the replicas that it had before.
        """
        await require_data(self._broker, self._source_node, list(self._volumes.values()))
        try:
            volumes, copies = list(self._volumes.values()), list(self._copies.values())
            known = {v.spec.name: replica.known for v in volumes if (replica := copy_on(v, self._target))}
            sent = await send_group(self._broker, clock, ids, volumes, copies, known=known)
            kept_names = await self._settle(sent.at)
        except BaseException:  # also when cancelled: the volume may be about to be removed
            await within(CLEANUP_TIMEOUT, self._discard_incoming())
            raise
        # The node answers "" for a volume of which it had no other data.
        kept = KeptData(self._target, {volume: name for volume, name in kept_names.items() if name})
        return Replicated(copy=replace(sent, node_id=self._target), kept=kept)

    async def _discard_incoming(self) -> None:
        with suppress(PyswarmError):  # an unreachable target cleans up at its next transfer
            for copy in self._copies.values():
                await copy.discard_incoming()

    async def _settle(self, at: float) -> Mapping[str, str]:
        labels = {name: dict(volume.spec.labels) for name, volume in self._volumes.items()}
        generations = {name: generation_of(volume) for name, volume in self._volumes.items()}
        for name, volume in self._volumes.items():
            await protect_replica(self._broker, self._target_node, volume, generations[name])
        marks = {name: to_json(generation) for name, generation in generations.items()}
        return await ask_node(
            self._broker, self._target, SettleVolumes(labels=labels, copied=at, generations=marks)
        )
