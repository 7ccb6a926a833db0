"""Compares the nodes' disks with the volume records that may be wrong (`Volume.unchecked_nodes`).

A record from a backup does not know the moves, restores and failovers since. A restore that was aborted at its very end
may have replaced the data all the same. A record that was inferred from the nodes' lists may name a replica. At any
other time the record decides, so that no node can claim a volume."""

import asyncio
import math
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.requests.changes import retry_if_data_was_missing
from manager.data.transfers.stored_data import read_disk
from manager.data.transfers.work import ScheduledWork
from manager.mounts.backup_series import with_new_series
from manager.mounts.volume_affinity import awaits_disk_check
from manager.mounts.volume_generations import with_generation
from pyswarm.errors import PyswarmError
from pyswarm.objects import Generation, OtherData, Volume, VolumeCopy
from pyswarm.rules.volumes.generations import StoredData, continues, generation_of, may_serve

RETRY_DELAY = 1.0
ANSWER_TIMEOUT = 15.0

Disks = Mapping[str, StoredData | None]
"""What each node that has answered has of one volume."""


@dataclass(eq=False)
class DiskCheck(ScheduledWork):
    """Corrects the unchecked records whenever one of their nodes is up, while this manager is the leader."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        volumes, node_ids = await self._controller.read(_due)
        if not volumes:
            return math.inf
        names = [volume.spec.name for volume in volumes]
        results = await asyncio.gather(*(self._read_disk(node_id, names) for node_id in node_ids))
        answers = {id: disk for id, disk in zip(node_ids, results, strict=True) if disk is not None}
        for volume in volumes:
            disks = {node_id: disk.get(volume.spec.name) for node_id, disk in answers.items()}
            with suppress(PyswarmError):  # the volume stays due
                await self._controller.submit(partial(_record_check, volume=volume, disks=disks))
        return RETRY_DELAY

    async def _read_disk(self, node_id: str, names: Sequence[str]) -> Mapping[str, StoredData] | None:
        """Return the node's data by volume name, or None without a valid answer."""
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(ANSWER_TIMEOUT):
                return await read_disk(self._broker, node_id, names)
        return None


def _due(view: View) -> tuple[Sequence[Volume], Sequence[str]]:
    volumes = [volume for volume in view.volumes() if awaits_disk_check(view, volume)]
    return volumes, sorted({node_id for volume in volumes for node_id in _nodes_to_ask(view, volume)})


def _nodes_to_ask(view: View, volume: Volume) -> set[str]:
    return set(filter(view.is_ready, (volume.node_id, *volume.unchecked_nodes)))


def _record_check(tx: Transaction, volume: Volume, disks: Disks) -> None:
    needed = _nodes_to_ask(tx.view, volume)
    # A node that has not answered may have the data, so the check waits until it answers or is down.
    if tx.view.get(Volume, volume.id) == volume and needed <= disks.keys():
        tx.put(with_disks(tx.view, volume, {node_id: disks[node_id] for node_id in sorted(needed)}, tx.now))
        retry_if_data_was_missing(tx, volume)


def with_disks(view: View, volume: Volume, disks: Disks, now: float) -> Volume:
    """Return the volume's record, corrected to what is on these disks."""
    remaining = tuple(id for id in volume.unchecked_nodes if view.node(id) and not view.is_ready(id))
    lacks_data, epoch = _lacks_data(volume, disks), generation_of(volume).epoch
    if (lacks_data and epoch == volume.unchecked_epoch) or volume.node_id in volume.unchecked_nodes:
        # Data of the record's own epoch is the leftover of an aborted move, unless the home node has given its data up.
        if newer := _newest_data(volume, disks, disks, epoch if lacks_data else epoch + 1):
            volume = _with_found_data(volume, *newer)
    else:
        # The volume has been in use without these nodes. Each side may have writes of its own, so the user must choose.
        least_epoch = volume.unchecked_epoch if epoch > volume.unchecked_epoch else epoch + 1
        if newer := _newest_data(volume, disks, disks.keys() - {volume.node_id}, least_epoch):
            volume = replace(volume, other_data=OtherData(node_id=newer[0], is_newer=True))
    copies = tuple(c for c in volume.copies if c.node_id not in disks or _is_replica(volume, c, disks))
    return replace(volume, copies=copies, unchecked_nodes=remaining)


def _lacks_data(volume: Volume, disks: Disks) -> bool:
    home = volume.node_id
    return not home or (home in disks and not may_serve(replace(volume, stored_on=home), disks[home]))


def _newest_data(
    volume: Volume, disks: Disks, node_ids: Container[str], least_epoch: int
) -> tuple[str, Generation] | None:
    """Return the node and generation of the newest data on these nodes that is no replica."""
    at_home = disks.get(volume.node_id) or StoredData()
    # The home node's mark comes first, because the volume or its record may have been created again since.
    volume_id = (at_home.generation or generation_of(volume)).volume_id
    live = (
        (id, data.generation)
        for id, data in disks.items()
        if id in node_ids and data and data.replica_time is None
    )
    candidates = [
        (node_id, generation)
        for node_id, generation in live
        if generation and generation.volume_id == volume_id and generation.epoch >= least_epoch
    ]
    return max(candidates, key=lambda pair: (pair[1].epoch, pair[0] == volume.node_id), default=None)


def _with_found_data(volume: Volume, node_id: str, generation: Generation) -> Volume:
    corrected = replace(with_generation(volume, generation, node_id), unchecked_epoch=generation.epoch)
    if generation.origin == "empty" and generation.id != generation_of(volume).id:
        corrected = with_new_series(corrected, generation.id)
    # The command that waits for an aborted restore must still see its failure.
    corrected = replace(corrected, trouble=volume.trouble, move_reason=volume.move_reason, anywhere=False)
    return replace(corrected, move=volume.move) if node_id == volume.node_id else corrected


def _is_replica(volume: Volume, copy: VolumeCopy, disks: Disks) -> bool:
    data = disks[copy.node_id]
    if data is None or data.replica_time is None:
        return False
    return data.generation is None or continues(generation_of(volume), data.generation.id, copy.at)
