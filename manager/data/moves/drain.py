"""Moves idle volumes, which no running task uses, off drained nodes. A drained node can have an idle volume because:

- the volume belongs to a finished job or a stopped service;
- the volume was already moving to this node, and arrived after the node was drained;
- no other node could take the volume when the drain began.

Each run of this reconciler checks all volumes. The volumes of running tasks are moved by
`manager.data.moves.moves.move_with_tasks` instead, unless that has failed: this reconciler then tries
again when another node becomes available."""

from collections.abc import Collection, Iterable

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves.moves import drain_target, with_new_move
from manager.data.volumes.users import future_tasks, move_group, users
from manager.mounts.volume_affinity import local_volumes
from pyswarm.objects import Node, Service, Task, Volume
from pyswarm.rules.tasks.states import holds_resources

_KEY: Key = ("idle-volumes", "")


class IdleVolumeDrain:
    """The reconciler that moves idle volumes off drained nodes. A volume is idle if no running task uses it."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        freed = isinstance(obj, Task) and not holds_resources(obj)
        return (_KEY,) if freed or isinstance(obj, (Node, Volume, Service)) else ()

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, seen = Plan(), set[str]()
        for volume in view.volumes():
            home = view.node(volume.node_id)
            if home is None or home.spec.availability != "drain" or not view.is_ready(home.id):
                continue
            if volume.id in seen or volume.node_path or _busy(view, volume):
                continue
            group = move_group(view, volume)
            is_needed = any(
                local_volumes(view, task) for member in group for task in future_tasks(view, member)
            )
            seen.update(each.id for each in group)
            if (
                is_needed
                and not any(_busy(view, each) for each in group)
                and (to := drain_target(view, group, plan))
            ):
                for each in group:
                    plan.put(with_new_move(each, to, volume.id, now))
        return plan


def _busy(view: View, volume: Volume) -> bool:
    """Whether the volume is moving, or has tasks that the drain is about to move or stop."""
    in_use = bool(users(view, volume.spec.name, volume.node_id))
    return volume.move is not None or (in_use and not volume.is_stranded)
