"""Removes a volume from the cluster's state, and leaves restore points in its place. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes.users import is_data_missing
from manager.mounts.backup_series import series_of
from manager.mounts.removed_volumes import may_have_data
from manager.mounts.volume_generations import copy_on, replaced_copy_on
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import Volume
from pyswarm.objects.nodes import RemovedVolume
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.kept_data import KeptCause, is_kept, kept_labels, kept_name, lifetime, select_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import VolumeSpec


def delete_volume(tx: Transaction, volume: Volume, *, for_good: bool = False) -> Volume | None:
    """Delete a volume's record, and oblige the nodes to give up its name. Returns the restore point on its home node.

    Without a home node, the restore points are recorded once the nodes have said which of them had data."""
    removal = RemovedVolume(name=volume.spec.name, volume_id=generation_of(volume).volume_id, at=tx.now)
    points: dict[str, Volume] = {}
    for node in [node for node in tx.view.nodes() if may_have_data(node, volume)]:
        if for_good or volume.scrub or is_kept(volume):
            own = replace(removal, is_for_good=True)
        else:
            points[node.id] = _describe_point(tx.view, volume, node.id, tx.now)
            own = replace(removal, kept_as=points[node.id].spec)
        tx.put(replace(node, removed_volumes=(*node.removed_volumes, own)))
    tx.delete(volume)
    forget_copies(tx, volume.spec.name)
    for point in points.values() if volume.node_id else ():
        tx.put(point)
    return points.get(volume.node_id)


def _describe_point(view: View, volume: Volume, node_id: str, now: float) -> Volume:
    replica = copy_on(volume, node_id)
    is_duplicate = replica and view.is_ready(volume.node_id) and not is_data_missing(view, volume)
    older = replica or replaced_copy_on(volume, node_id)
    cause: KeptCause = "replica" if is_duplicate else "removed"
    id, name = view.new_id(), volume.spec.name
    labels = kept_labels(name, cause, stack=stack_of(volume), title=display_name(volume))
    return Volume(
        id=id,
        spec=VolumeSpec(name=kept_name(name, now, id), labels=labels),
        node_id=node_id,
        stored_on=node_id,
        contents=volume.contents,
        kept_at=older.at if older else now,
        expires_at=now + lifetime(cause),
        original=volume.spec,
        original_owner=volume.owner,
        original_series=series_of(volume),
    )


def return_per_node_data(tx: Transaction, stack: str, name: str, since: float) -> None:
    """Undo the first removal since then of a volume without a home node: each node gives its data the name again."""
    volume = VolumeSpec(name=name, labels=stack_labels(stack))
    for node in list(tx.view.nodes()):
        made = [(v.kept_at, v.spec) for v in select_kept(tx.view.volumes(), name) if v.node_id == node.id]
        due = [(r.at, r.kept_as) for r in node.removed_volumes if r.name == name and r.kept_as]
        if kept := next(
            (spec for at, spec in (*made, *due) if at >= since and stack_of(spec) == stack), None
        ):
            step = RemovedVolume(name=kept.name, volume_id=kept.name, at=tx.now, kept_as=volume)
            tx.put(replace(node, removed_volumes=(*node.removed_volumes, step)))
            if record := tx.view.by_name(Volume, kept.name):
                tx.delete(record)


def forget_copies(tx: Transaction, name: str) -> None:
    """Remove a deleted volume's name from the records of nodes and other volumes.

    Otherwise a new volume with the same name would appear to have data on those nodes already.
    """
    for volume in [v for v in tx.view.volumes() if v.other_data and v.other_data.kept_in == name]:
        tx.put(replace(volume, other_data=None))
    for node in list(tx.view.nodes()):
        description = node.description
        if name in description.volumes:
            kept = tuple(other for other in description.volumes if other != name)
            tx.put(replace(node, description=replace(description, volumes=kept)))
