"""Has a stack backed up for a checkpoint, as `volume backup` would, and waits for the outcome."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.retention import LONGEST_RUN, list_backups
from manager.mounts.backup_series import destination_of
from pyswarm.objects import SavedVolume, Volume
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.tasks.states import lost


async def back_up(controller: Controller, stack: str, volumes: Sequence[Volume]) -> dict[str, SavedVolume]:
    """Return, by name, the stack's volumes that were saved. The backup also has others than `volumes`."""

    def read(view: View) -> list[Volume]:
        return list(filter(None, (view.get(Volume, volume.id) for volume in volumes)))

    def request(tx: Transaction) -> float:
        for volume in read(tx.view):
            tx.put(replace(volume, backups=replace(volume.backups, asked=tx.now)))
        return tx.now

    def list_saved(view: View) -> dict[str, SavedVolume]:
        new = {v.backups.snapshot for v in view.stack(stack).members(Volume) if v.backups.at >= asked_at}
        entries = (entry for point in list_backups(view, stack) for entry in point.volumes)
        return {entry.name: entry for entry in entries if entry.snapshot in new}

    asked_at = await controller.submit(request)
    await within(LONGEST_RUN, controller.until(lambda view: not any(_is_due(view, v) for v in read(view))))
    return await controller.read(list_saved)


def _is_due(view: View, volume: Volume) -> bool:
    is_possible = bool(destination_of(view, volume)) and not lost(view.node(volume.node_id))
    return is_possible and volume.backups.tried < volume.backups.asked
