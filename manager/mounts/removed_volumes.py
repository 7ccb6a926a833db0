"""Tells which nodes may still have the data of a removed volume. See `manager.data.restore_points.remover`."""

from manager.core.state import View
from pyswarm.objects import Node, Volume


def may_have_data(node: Node, volume: Volume) -> bool:
    if volume.node_id in ("", node.id):  # without a home node, each node may have its own
        return True
    has_copy = any(copy.node_id == node.id for copy in (*volume.copies, *volume.replaced_copies))
    return has_copy or volume.spec.name in node.description.volumes


def has_removed_data(node: Node, name: str) -> bool:
    """Return whether the node may still have the data of a removed volume with this name."""
    return any(removal.name == name for removal in node.removed_volumes)


def awaits_removal(view: View, name: str, node_id: str) -> bool:
    """Return whether a task could find a removed volume's data under this name, or miss data that returns to it, on the
    node or, with "", on any.

    A node that is down gets no tasks, so nothing waits for it."""
    nodes = filter(None, [view.node(node_id)]) if node_id else view.nodes()
    steps = (step for node in nodes if view.is_ready(node.id) for step in node.removed_volumes)
    return any(name in (step.name, step.kept_as and step.kept_as.name) for step in steps)
