"""Replicates a group of volumes to another node from a single snapshot, so that the replicas are consistent with each
other."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from manager.core.broker import LogBroker
from manager.core.state import View
from manager.mounts.volume_generations import copy_on
from manager.volumes.replication import DueReplication
from manager.volumes.stored_data import protect_replica, require_data
from manager.volumes.transfer import (
    ask_node,
    copy_between,
    first_data,
    freeze_hooks_of,
    open_command,
    result_of,
)
from manager.volumes.work import KeptData
from pyswarm.api import AnswerInput, NodeCommand
from pyswarm.api.node_commands import SettleVolumes, SnapshotVolumes
from pyswarm.errors import PyswarmError
from pyswarm.objects import VolumeCopy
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


class GroupCopy:
    """Replicates a group of volumes to one target node, so that all replicas show the same point in time.

    Each volume is first copied while its containers keep running. Then one snapshot of all the volumes is taken, and
    the changes since the first copy are sent. Finally, the target switches to all the new replicas together.
    """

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
            known = await self._live_passes(clock, ids)
            at, number = clock.now(), ids.new_id()
            freeze = await self._snapshot(number, known)
            kept_names = await self._settle(at)
        except BaseException:  # also when cancelled: the volume may be about to be removed
            await within(CLEANUP_TIMEOUT, self._discard_incoming())
            raise
        # The node answers "" for a volume of which it had no other data.
        kept = KeptData(self._target, {volume: name for volume, name in kept_names.items() if name})
        return Replicated(
            copy=VolumeCopy(node_id=self._target, at=at, known=number, freeze=freeze), kept=kept
        )

    async def _discard_incoming(self) -> None:
        with suppress(PyswarmError):  # an unreachable target cleans up at its next transfer
            for copy in self._copies.values():
                await copy.discard_incoming()

    async def _live_passes(self, clock: Clock, ids: IdSource) -> Mapping[str, str]:
        replicas = {name: copy_on(volume, self._target) for name, volume in self._volumes.items()}
        known = {name: "" if replica is None else replica.known for name, replica in replicas.items()}
        for _ in range(2):
            started_at = clock.monotonic()
            known = {
                name: await copy.transfer(ids.new_id(), known[name]) for name, copy in self._copies.items()
            }
            if clock.monotonic() - started_at < LONG_PASS:
                break
        return known

    async def _snapshot(self, number: str, known: Mapping[str, str]) -> float:
        """Take one snapshot of all the volumes, and send the target node the changes since the previous transfer.

        Returns the number of seconds for which the volumes' containers were paused.
        """
        hooks = {name: freeze_hooks_of(volume.spec) for name, volume in self._volumes.items()}
        request = SnapshotVolumes(number=number, since=known, hooks=hooks, blocks=True)
        async with open_command(self._broker, self._source, request, eof=False) as snapshot:
            freeze = float(await first_data(snapshot))
            for name, copy in self._copies.items():
                await copy.send_staged(number, known[name])
            await snapshot.send(AnswerInput(command=NodeCommand(eof=True)))
            await result_of(snapshot)
        return freeze

    async def _settle(self, at: float) -> Mapping[str, str]:
        labels = {name: dict(volume.spec.labels) for name, volume in self._volumes.items()}
        generations = {name: generation_of(volume) for name, volume in self._volumes.items()}
        for name, volume in self._volumes.items():
            await protect_replica(self._broker, self._target_node, volume, generations[name])
        marks = {name: to_json(generation) for name, generation in generations.items()}
        return await ask_node(
            self._broker, self._target, SettleVolumes(labels=labels, copied=at, generations=marks)
        )
