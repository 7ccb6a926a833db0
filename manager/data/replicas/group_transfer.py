"""Sends a group of volumes to another node from a single snapshot, so that the copies are consistent."""

from collections.abc import Mapping, Sequence

from manager.core.broker import LogBroker
from manager.data.transfers.transfer import (
    Copy,
    first_data,
    freeze_hooks_of,
    open_command,
    result_of,
)
from pyswarm.api import AnswerInput, NodeCommand
from pyswarm.api.node_commands import Frozen, SnapshotVolumes
from pyswarm.objects import Volume, VolumeCopy
from pyswarm.plumbing.clock import Clock, IdSource

LONG_PASS = 10.0
"""A duration in seconds. Replication first copies the volumes while they are in use, and then pauses their containers
to snapshot what has changed meanwhile. If the first copy takes longer than this, a second, incremental copy is made
before the pause, so that fewer changes remain for the snapshot."""


async def send_group(
    broker: LogBroker,
    clock: Clock,
    ids: IdSource,
    volumes: Sequence[Volume],
    copies: Sequence[Copy],
    *,
    known: Mapping[str, str],
) -> tuple[VolumeCopy, Sequence[str]]:
    """Carry out the copies of one node's volumes, so that all show the same point in time. Their targets must still
    settle them. `known` has the last transfer that a target has of a volume. Returns a record without
    `node_id`, and `Frozen.unsaved`.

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
        frozen: Frozen = await result_of(snapshot)
    return VolumeCopy(node_id="", at=at, known=number, freeze=freeze), frozen.get("unsaved", ())
