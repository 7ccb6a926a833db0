"""Changes a volume's record when it leaves its home node or gets other data. Every such change goes through here.

So `Volume.copies` never lists a replica of replaced data, and no failover, metric or view can count one."""

import hashlib
from collections.abc import Iterable
from dataclasses import replace

from manager.mounts.backup_series import after_failover, after_restore, series_of, with_new_series
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Generation, GenerationOrigin, Volume, VolumeCopy, VolumeMove
from pyswarm.objects.volume_operations import Copy, Load, Move, Restore
from pyswarm.rules.volumes.generations import continues, generation_of, has_data
from pyswarm.rules.volumes.kept_data import KeptCause, kept_labels
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import VolumeSpec

_KEPT_TIMES = 20
"""The most entries of `Volume.replaced_at`."""


def copy_on(volume: Volume, node_id: str) -> VolumeCopy | None:
    """Return the node's replica of the volume's current data."""
    return next((copy for copy in volume.copies if copy.node_id == node_id), None)


def replaced_copy_on(volume: Volume, node_id: str) -> VolumeCopy | None:
    """Return the node's record in `Volume.replaced_copies`."""
    return next((copy for copy in volume.replaced_copies if copy.node_id == node_id), None)


def has_other_data(volume: Volume, node_id: str) -> bool:
    """Return whether the node has `Volume.other_data`, still under the volume's own name."""
    other = volume.other_data
    return other is not None and other.node_id == node_id and not other.kept_in


def with_home(volume: Volume, node_id: str, now: float) -> Volume:
    """Return the volume with another home node, or none, to which no data is copied.

    On a node with a replica or the volume's earlier data, that is a failover. On any other, it starts empty."""
    if volume.node_id == node_id:
        return volume
    if not volume.node_id and not volume.replaced_copies:  # its first home
        return replace(volume, node_id=node_id, stored_on="")
    replica = copy_on(volume, node_id) or replaced_copy_on(volume, node_id)
    volume = _before_replacement(volume, now)
    if replica is None:
        return started_anew(volume, node_id, now)
    generation = replace(
        _next_generation(volume, "failover", volume.node_id, now),
        parent=replica.generation or volume.id,
        parent_at=replica.at,
    )
    return replace(
        with_generation(volume, generation, node_id),
        backups=after_failover(volume, replica, generation.id),
        started_from=0.0 if replica.was_home else replica.at,
        failed_over_from=volume.node_id,
        other_data=None if has_other_data(volume, node_id) else volume.other_data,
    )


def started_anew(volume: Volume, node_id: str, now: float) -> Volume:
    """Return the volume after it has given up its data, so that the node may create it."""
    generation = _next_generation(volume, "empty", volume.node_id, now)
    emptied = replace(
        with_generation(volume, generation, node_id), stored_on="", other_data=volume.other_data
    )
    # In the old series, backups of the empty volume would prune those of the lost data.
    return with_new_series(emptied, generation.id)


def _before_replacement(volume: Volume, now: float) -> Volume:
    """Return the volume with a note of the time, and with its home node's data among the replaced copies."""
    volume = replace(volume, replaced_at=(*volume.replaced_at, now)[-_KEPT_TIMES:])
    if not has_data(volume):
        return volume
    left = VolumeCopy(node_id=volume.node_id, at=now, generation=generation_of(volume).id, was_home=True)
    return replace(volume, replaced_copies=(*volume.replaced_copies, left))


def arriving_generation(volume: Volume, move: VolumeMove) -> Generation:
    """Return the generation of the data that a move, restore or copy brings."""
    match move.operation:
        case Move():
            return generation_of(volume)
        case Restore(backup_id=backup_id, reference=reference):
            return _next_generation(volume, "restore", backup_id or reference, move.since)
        case Copy(source):
            return _next_generation(volume, "copy", source, move.since)
        case Load():
            generation = _next_generation(volume, "copy", move.scratch, move.since)
            return replace(generation, is_in_copy=bool(move.replacement and move.replacement.is_in_copy))


def arrived(volume: Volume, move: VolumeMove, now: float) -> Volume:
    """Return the volume after a completed move, restore or copy."""
    generation = arriving_generation(volume, move)
    if not isinstance(move.operation, Move):
        # The user has chosen this data, so its backups are not provisional.
        backups = replace(volume.backups, series=series_of(volume), provisional_until=0.0)
        if isinstance(move.operation, Restore):
            backups = after_restore(volume, move.operation, generation.id)
        scrub = move.replacement and move.replacement.scrub
        if move.replacement and move.replacement.service_id:
            scrub = volume.scrub  # an upgrade or a load makes its data from the present one
        return replace(
            with_generation(_before_replacement(volume, now), generation, move.to),
            backups=backups,
            scrub=scrub,
        )
    # The epoch rises only now, so the data that an aborted move leaves on its target never looks newer.
    moved = with_generation(volume, replace(generation, epoch=generation.epoch + 1), move.to)
    former_home = VolumeCopy(node_id=volume.node_id, at=now, generation=generation.id)
    return replace(
        moved,
        moved_at=now,
        copies=(former_home, *moved.copies)[: max(volume.spec.copies - 1, 0)],
        other_data=volume.other_data,
    )


def with_loaded_data(volume: Volume, node_id: str, now: float) -> Volume:
    """Return the volume after a restore from a backup file. That is its own data, so its backup series continues."""
    generation = _next_generation(volume, "restore", "file", now)
    restored = with_generation(_before_replacement(volume, now), generation, node_id)
    return replace(restored, backups=replace(restored.backups, provisional_until=0.0))


def without_move(volume: Volume) -> Volume:
    """Return the volume after its move, restore or copy was aborted."""
    if volume.move is not None and is_swapping(volume):
        volume = _with_unchecked(volume, [volume.move.to])
    return replace(volume, move=None)


def _with_unchecked(volume: Volume, node_ids: Iterable[str]) -> Volume:
    epoch = volume.unchecked_epoch if volume.unchecked_nodes else generation_of(volume).epoch
    return replace(
        volume, unchecked_nodes=tuple(sorted({*volume.unchecked_nodes, *node_ids})), unchecked_epoch=epoch
    )


def is_swapping(volume: Volume) -> bool:
    """Return whether a restore or copy may already have replaced the data on its target node."""
    move = volume.move
    return move is not None and volume.gets_new_data and move.phase in ("finishing", "finished")


def from_backup(volume: Volume, node_ids: Iterable[str]) -> Volume:
    """Return a record from a backup of the cluster's state. Its data may have gone to any of these nodes since."""
    if volume.scattered or volume.spec.driver.options or (volume.spec.per_node and not volume.node_id):
        return volume
    return _with_unchecked(replace(volume, move=None), node_ids)


def with_generation(volume: Volume, generation: Generation, node_id: str) -> Volume:
    """Return the volume whose data is `generation` on this node, with its replicas sorted into current and replaced."""
    # The new data has no record of earlier transfers, so the next one cannot be incremental.
    replicas = [
        replace(c, known="") for c in (*volume.copies, *volume.replaced_copies) if c.node_id != node_id
    ]
    current = tuple(
        c for c in replicas if not c.was_home and continues(generation, c.generation or volume.id, c.at)
    )
    return replace(
        volume,
        generation=generation,
        node_id=node_id,
        stored_on=node_id,
        copies=current,
        replaced_copies=tuple(
            replace(c, series=c.series or volume.backups.series) for c in replicas if c not in current
        ),
        move=None,
        trouble="",
        move_reason=None,
        failed_targets=(),
        started_from=0.0,
        other_data=None,
        unchecked_nodes=tuple(id for id in volume.unchecked_nodes if id != node_id),
    )


def _next_generation(volume: Volume, origin: GenerationOrigin, source: str, at: float) -> Generation:
    previous = generation_of(volume)
    # Derived, so that a new leader gives an unfinished restore the same id.
    id = hashlib.sha256(f"{previous.id} {origin} {at}".encode()).hexdigest()[:25]
    return Generation(
        id=id,
        epoch=previous.epoch + 1,
        origin=origin,
        source=source,
        parent=previous.id,
        volume_id=previous.volume_id,
    )


def with_kept_data(volume: Volume, kept: Volume, node_id: str) -> Volume:
    """Return the volume after the node has kept its data."""
    if volume.other_data is None or not has_other_data(volume, node_id):
        return volume
    return replace(volume, other_data=replace(volume.other_data, kept_in=kept.spec.name, point_id=kept.id))


def time_of_data(volume: Volume, node_id: str) -> float:
    """Return the `Volume.kept_at` for the data that is being replaced on this node."""
    if replica := replaced_copy_on(volume, node_id) or copy_on(volume, node_id):
        return replica.at
    return volume.move.since if volume.move and node_id == volume.node_id else 0.0


def is_superseded(volume: Volume, node_id: str) -> bool:
    """Return whether a user has asked to replace the data that this node is giving up.

    What a former home node was left with, or a replica that has outlived its home, may have writes that nobody chose
    to lose."""
    if node_id == volume.node_id:
        return volume.gets_new_data
    was_replaced_at_home = generation_of(volume).origin in ("restore", "copy") and not any(
        copy.was_home for copy in volume.replaced_copies
    )
    replica = replaced_copy_on(volume, node_id)
    # A replica of an earlier generation may be from before a failover.
    is_of_replaced_data = (
        replica is not None and (replica.generation or volume.id) == generation_of(volume).parent
    )
    return was_replaced_at_home and is_of_replaced_data


def kept_volume(id: str, volume: Volume, name: str, node_id: str, cause: KeptCause) -> Volume:
    """Return the record of the volume `name`, in which a node has kept data of `volume` instead of overwriting it."""
    labels = kept_labels(volume.spec.name, cause, stack=stack_of(volume), title=display_name(volume))
    return Volume(id=id, spec=VolumeSpec(name=name, labels=labels), node_id=node_id, stored_on=node_id)
