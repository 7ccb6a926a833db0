"""Finishes a committed replacement: each node swaps its volumes' data, and only then do all volumes open again.

The services already have the specs for the new data, so nothing aborts this. A swap that fails is repeated, and one
on a node that is down waits for that node. Only a user can give such a swap up. Its volume is then recorded with the
new generation like the others, so that its node refuses to serve the old data: it is like any volume that has lost
its data."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.users import is_in_use
from manager.mounts.volume_generations import arrived
from pyswarm.objects import Volume, VolumeMove
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.volumes.left_data import with_left_on
from pyswarm.rules.volumes.volume_state import is_committed, is_swap_stuck


def advance(view: View, volumes: Sequence[Volume], now: float) -> list[Volume]:
    """Return those of a replacement's volumes that enter their next phase."""
    if not all(map(_is_due_to_swap, volumes)):
        return []
    moves = map(_move_of, volumes)
    # Removing a node gives up its data.
    if all(move.phase == "finished" or view.node(move.to) is None for move in moves):
        return _all_arrived(volumes, now)
    return [
        replace(volume, move=replace(_move_of(volume), phase="finishing"))
        for on_node in group_by(volumes, lambda volume: _move_of(volume).to).values()
        if all(_can_swap(view, volume) for volume in on_node)
        for volume in on_node
    ]


def give_up_if_stuck(tx: Transaction, volume: Volume) -> Volume:
    """End the volume's committed replacement if only stuck swaps are left of it, and return the volume."""
    if not _is_due_to_swap(volume):
        return volume
    group = _move_of(volume).group
    volumes = [member for member in tx.view.volumes_being_replaced() if _move_of(member).group == group]
    unfinished = (member for member in volumes if _move_of(member).phase != "finished")
    if all(is_swap_stuck(member, tx.view.node(_move_of(member).to)) for member in unfinished):
        for member in _all_arrived(volumes, tx.now):
            tx.put(member)
    return tx.view.get(Volume, volume.id) or volume


def _is_due_to_swap(volume: Volume) -> bool:
    return is_committed(volume) and not (volume.replacement and volume.replacement.job_id)


def _can_swap(view: View, volume: Volume) -> bool:
    move = _move_of(volume)
    scratch = view.by_name(Volume, move.scratch)
    is_written = scratch is not None and volume_copies.writing_tasks(view, scratch)
    return move.phase == "stopping" and not is_written and not is_in_use(view, volume)


def _all_arrived(volumes: Sequence[Volume], now: float) -> list[Volume]:
    return [with_left_on(arrived(volume, _move_of(volume), now), ()) for volume in volumes]


def _move_of(volume: Volume) -> VolumeMove:
    assert volume.move is not None, "it is being replaced"
    return volume.move
