"""Removes a volume from the cluster's state. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.mounts.removed_volumes import record_removal
from pyswarm.objects import Volume


def delete_volume(tx: Transaction, volume: Volume, *, skips_trash: bool = False) -> None:
    """Delete a volume's record, and oblige the nodes to give up its data."""
    tx.delete(volume)
    record_removal(tx, volume, skips_trash=skips_trash)
    forget_copies(tx, volume.spec.name)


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
