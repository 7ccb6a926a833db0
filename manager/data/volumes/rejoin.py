"""Reassigns volumes to a machine that has left the cluster and joined again under a new node id.

`pyswarm leave` marks each volume on the machine's disk with the old node id. After the machine has joined again, its
agent reports these marks, and the volumes' records are changed to the new node id. A volume that got another home node
in the meantime keeps that home node.

Only a node that joined after the old one had gone is believed. Otherwise any member could take the volumes of a node
that is down, and with them its tasks and their secrets."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.rules.volumes.left_data import left_on, with_left_on

MAX_OVERLAP = 600.0
"""Seconds for which a machine's old record may stay Ready after the machine has joined again."""


class RejoinedNodes:
    """The reconciler that reassigns volumes from a machine's previous node id to its new id, after the machine has
    joined again."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.of(Node)
        if after is not None and after.description.inherited_volumes:
            return (("rejoined", after.id),)
        if before is not None and (after is None or after.status.state == NodeState.DOWN):
            # This node may be a machine's previous identity, which counted as up until now.
            return self.everything(view)
        old, new = change.of(Volume)
        move_ended = old is not None and new is not None and old.move is not None and new.move is None
        return self.everything(view) if move_ended else ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("rejoined", node.id) for node in view.nodes_with_inherited_volumes()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, changed = Plan(), dict[str, Volume]()
        for _, node_id in keys:
            node = view.node(node_id)
            if node is None or node.status.state != NodeState.READY:
                continue
            for name, previous in sorted(node.description.inherited_volumes.items()):
                volume = changed.get(name) or view.by_name(Volume, name)
                if volume is None or volume.move is not None or not _succeeds(view, node, previous, volume):
                    continue
                if (renamed := _renamed(volume, previous, node.id)) != volume:
                    changed[name] = renamed
        for volume in changed.values():
            plan.put(volume)
        return plan


def _succeeds(view: View, node: Node, previous_id: str, volume: Volume) -> bool:
    """Return whether `node` may be the machine that had the id `previous_id`."""
    joined = node.meta.created_at + MAX_OVERLAP
    if previous := view.node(previous_id):
        return previous.status.state == NodeState.DOWN and joined >= previous.status.since
    home = volume.removed_home
    return bool(previous_id) and (home is None or home.id != previous_id or joined >= home.down_since)


def _renamed(volume: Volume, previous: str, current: str) -> Volume:
    def rename(node_id: str) -> str:
        return current if node_id == previous else node_id

    other = volume.other_data and replace(volume.other_data, node_id=rename(volume.other_data.node_id))
    volume = replace(volume, other_data=other, unchecked_nodes=tuple(map(rename, volume.unchecked_nodes)))
    volume = with_left_on(volume, map(rename, left_on(volume)))
    if volume.node_id == previous:
        copies = tuple(copy for copy in volume.copies if copy.node_id != current)
        return replace(
            volume, node_id=current, stored_on=rename(volume.stored_on), copies=copies, removed_home=None
        )
    if current == volume.node_id or any(copy.node_id == current for copy in volume.copies):
        return volume
    return replace(
        volume,
        copies=tuple(replace(copy, node_id=rename(copy.node_id)) for copy in volume.copies),
        replaced_copies=tuple(replace(copy, node_id=rename(copy.node_id)) for copy in volume.replaced_copies),
    )
