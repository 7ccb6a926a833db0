"""Compares the generations of a volume's data: what may be overwritten, served, or counted as a backup.

Managers and agents apply the same rules. `manager.mounts.volume_generations` decides when a generation begins."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pyswarm.host import json_records
from pyswarm.objects import Generation, Volume, VolumeCopy
from pyswarm.plumbing.message import own_fields

_MAX_EPOCH = 2**31
_MAX_JSON = 2048


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredData:
    """What a node has under a volume's name."""

    generation: Generation | None = None
    """None if an older release stored the data, or if the node has a separate volume of this name."""
    replica_time: float | None = None
    """The point in time that the data reflects, while it is a replica that no task has written to."""


def generation_of(volume: Volume) -> Generation:
    """Return the current generation. The first has the volume's id."""
    return volume.generation or Generation(id=volume.id, volume_id=volume.id)


def continues(generation: Generation, earlier_id: str, at: float) -> bool:
    """Return whether `generation` grew out of the state that the generation `earlier_id` had at the time `at`."""
    return earlier_id == generation.id or (earlier_id == generation.parent and at <= generation.parent_at)


def may_overwrite(stored: StoredData, incoming: Generation | None) -> bool:
    """Return whether a node's data is an earlier state of the incoming data, so that deleting it loses nothing."""
    if stored.replica_time is None:
        return False  # a task may have written what no other node has
    if stored.generation is None or incoming is None:
        return True  # an older release is involved, so only the leader can tell: see `KeepReplica`
    is_older = stored.generation.epoch <= incoming.epoch
    return is_older and continues(incoming, stored.generation.id, stored.replica_time)


def has_data(volume: Volume) -> bool:
    """Return whether the record says that the home node has the volume's data on its disk."""
    return bool(volume.node_id) and volume.stored_on == volume.node_id and not volume.spec.driver.options


def may_serve(volume: Volume, stored: StoredData | None) -> bool:
    """Return whether the home node may mount, send and back up its data, or create the volume if it has none."""
    if not has_data(volume) or volume.node_path:
        return True
    if stored is None:
        return False
    if stored.generation is None:
        return True
    current = generation_of(volume)
    is_earlier = stored.generation.epoch < current.epoch
    if stored.replica_time is not None and not is_earlier:
        return False  # a replica lacks the last writes, so it takes over only by a later decision
    # Otherwise the disk has gone back to replaced data, as when a machine is restored from a snapshot.
    return stored.generation.id == current.id or current.origin == "failover" or not is_earlier


def outdated_replicas(volume: Volume) -> list[VolumeCopy]:
    """Return the replicas from before the volume's data was replaced."""
    return [copy for copy in volume.replaced_copies if not copy.was_home]


def has_current_backup(volume: Volume) -> bool:
    """Return whether the last backup holds an earlier state of the volume's data, rather than replaced data."""
    backups = volume.backups
    return bool(backups.at) and continues(generation_of(volume), backups.generation or volume.id, backups.at)


def to_json(generation: Generation) -> dict[str, Any]:
    """Return a generation in the form that node commands and the nodes' disks use."""
    return {field.name: getattr(generation, field.name) for field in own_fields(generation)}


def from_json(fields: Mapping[str, Any] | None) -> Generation | None:
    """Parse the result of `to_json`, without the fields of newer releases. Returns None if it is empty or damaged."""
    if not isinstance(fields, Mapping):
        return None
    text = json.dumps({f.name: fields[f.name] for f in own_fields(Generation) if f.name in fields})
    try:
        generation = json_records.parse(text.encode(), Generation)
    except ValueError:
        return None
    return generation if len(text) <= _MAX_JSON and 0 <= generation.epoch < _MAX_EPOCH else None
