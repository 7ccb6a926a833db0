"""Finishes a committed replacement: each node swaps its volumes' data, and only then do all volumes open again.

After a load, the services have the specs for the new data, so nothing aborts this. A swap that fails is repeated, and
one on a node that is down waits for that node. Only a user can give such a swap up. Its volume is then recorded with
the new generation like the others, so that its node refuses to serve the old data: it is like any volume that has
lost its data."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.operations import move_of
from manager.data.volumes.users import is_in_use
from manager.mounts.volume_generations import arrived
from pyswarm.objects import Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.volumes.left_data import with_left_on
from pyswarm.rules.volumes.volume_state import is_committed, is_swap_stuck


def list_replacements(view: View) -> list[list[Volume]]:
    """Return the volumes of each operation that brings new data."""
    volumes = sorted(view.volumes_being_replaced(), key=lambda volume: volume.spec.name)
    return list(group_by(volumes, lambda volume: (move_of(volume).group, move_of(volume).since)).values())


def advance(view: View, volumes: Sequence[Volume], now: float) -> list[Volume]:
    """Return those of a replacement's volumes that enter their next phase."""
    if not all(map(_is_due_to_swap, volumes)):
        return []
    moves = map(move_of, volumes)
    # Removing a node gives up its data.
    if all(move.phase == "finished" or view.node(move.to) is None for move in moves):
        sources = filter(None, (volume_copies.settled_source(view, volume) for volume in volumes))
        return [*sources, *_all_arrived(volumes, now)]
    return [
        replace(volume, move=replace(move_of(volume), phase="finishing"))
        for on_node in group_by(volumes, lambda volume: move_of(volume).to).values()
        if all(_can_swap(view, volume) for volume in on_node)
        for volume in on_node
    ]


def give_up_if_stuck(tx: Transaction, volume: Volume) -> Volume:
    """End the volume's committed replacement if only stuck swaps are left of it, and return the volume."""
    if not _is_due_to_swap(volume):
        return volume
    volumes = next(
        group for group in list_replacements(tx.view) if any(member.id == volume.id for member in group)
    )
    unfinished = (member for member in volumes if move_of(member).phase != "finished")
    if all(is_swap_stuck(member, tx.view.node(move_of(member).to)) for member in unfinished):
        for member in _all_arrived(volumes, tx.now):
            tx.put(member)
    return tx.view.get(Volume, volume.id) or volume


def _is_due_to_swap(volume: Volume) -> bool:
    return is_committed(volume) and not (volume.replacement and volume.replacement.job_id)


def _can_swap(view: View, volume: Volume) -> bool:
    move = move_of(volume)
    scratch = view.by_name(Volume, move.scratch)
    is_written = scratch is not None and volume_copies.writing_tasks(view, scratch)
    return move.phase == "stopping" and not is_written and not is_in_use(view, volume)


def _all_arrived(volumes: Sequence[Volume], now: float) -> list[Volume]:
    return [with_left_on(arrived(volume, move_of(volume), now), ()) for volume in volumes]
