"""Records on each node the removed volumes whose data it may still have. `manager.data.restore_points.remover` works
them off."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.objects import Node, Volume
from pyswarm.objects.nodes import RemovedVolume
from pyswarm.rules.volumes.generations import generation_of


def record_removal(tx: Transaction, volume: Volume, *, skips_trash: bool = False) -> None:
    """Oblige the nodes to give up the volume's data. Call it in the transaction that deletes the volume."""
    removal = RemovedVolume(
        name=volume.spec.name, volume_id=generation_of(volume).volume_id, at=tx.now, skips_trash=skips_trash
    )
    for node in list(tx.view.nodes()):
        if may_have_data(node, volume):
            tx.put(replace(node, removed_volumes=(*node.removed_volumes, removal)))


def may_have_data(node: Node, volume: Volume) -> bool:
    if volume.node_id in ("", node.id):  # without a home node, each node may have its own
        return True
    has_copy = any(copy.node_id == node.id for copy in (*volume.copies, *volume.replaced_copies))
    return has_copy or volume.spec.name in node.description.volumes


def has_removed_data(node: Node, name: str) -> bool:
    """Return whether the node may still have the data of a removed volume with this name."""
    return any(removal.name == name for removal in node.removed_volumes)


def awaits_removal(view: View, name: str, node_id: str) -> bool:
    """Return whether a task could find a removed volume's data under this name, on the node or, with "", on any.

    A node that is down gets no tasks, so nothing waits for it."""
    nodes = filter(None, [view.node(node_id)]) if node_id else view.nodes()
    return any(has_removed_data(node, name) and view.is_ready(node.id) for node in nodes)
