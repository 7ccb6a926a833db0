"""Moves idle volumes, which no running task uses, off drained nodes. A drained node can have an idle volume because:

- the volume belongs to a finished job or a stopped service;
- the volume was already moving to this node, and arrived after the node was drained;
- no other node could take the volume when the drain began.

Each run of this reconciler checks all volumes. The volumes of running tasks are moved by
`manager.orchestrator.volume_migration.move_with_tasks` instead."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from manager.orchestrator.volume_migration import (
    future_tasks,
    local_volumes,
    reason_against_all,
    users,
    with_new_move,
)
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import Node, Service, Task, Volume
from pyswarm.rules.tasks import holds_resources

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
            if volume.id in seen or _busy(view, volume):
                continue
            group, tasks = _group(view, volume)
            seen.update(each.id for each in group)
            if tasks and not any(_busy(view, each) for each in group) and (to := _target(view, group, tasks)):
                for each in group:
                    plan.put(with_new_move(each, to, volume.id, now))
        return plan


def _busy(view: View, volume: Volume) -> bool:
    """Whether the volume is moving, is in use, or has already failed to move during this drain."""
    failed = volume.trouble and volume.stranded
    return bool(volume.move is not None or failed or users(view, volume.spec.name, volume.node_id))


def _group(view: View, volume: Volume) -> tuple[list[Volume], list[Task]]:
    """Return the volumes that must move to another node together with `volume`, and the tasks that will mount them.

    Volumes that are mounted by the same task must stay on the same node. The list includes `volume` itself.
    """
    volumes, tasks = [volume], dict[tuple[str, int], Task]()
    for each in volumes:  # the list grows during the loop
        for task in future_tasks(view, each):
            if mounted := local_volumes(view, task):
                tasks[task.service_id, task.slot] = task
                volumes += [other for other in {v.id: v for v in mounted}.values() if other not in volumes]
    return volumes, list(tasks.values())


def _target(view: View, volumes: Collection[Volume], tasks: list[Task]) -> str:
    """Return the node to move the volumes to, or "" if no node can run their tasks. A node that already has a replica
    of the volumes is preferred, and then the node with the fewest tasks."""
    replicas = {copy.node_id for volume in volumes for copy in volume.copies}
    nodes = sorted(view.nodes(), key=lambda n: (n.id not in replicas, len(view.tasks_of_node(n.id)), n.id))
    return next((node.id for node in nodes if not reason_against_all(view, node, tasks)), "")
