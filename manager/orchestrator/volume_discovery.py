"""Finds out where the data of volumes are that have no home yet: those of clusters from before there were homes.

Keys: `("volume", name)`. Nothing moves by it: a volume is at home where the tasks that write to it run, or ran last.
When these are on several nodes, each with a copy of its own, that stays so, unless somebody says otherwise. Where no
task tells any more, the nodes do. A volume that was never used gets its home by the scheduler.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.scheduler.volume_affinity import Homes, roams, writers
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import Node, Service, Task, TaskState, Volume, volume_name
from pyswarm.specs import Mount
from pyswarm.status.tasks import age_order, ended_at, live, slot_key


class HomeFinder:
    """Writes down where volumes are."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        if isinstance(after, Service) and (not isinstance(before, Service) or before.spec != after.spec):
            return [("volume", name) for name in _named(after)]
        if isinstance(after, Volume) and not after.node_id:
            return (("volume", after.spec.name),)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("volume", name) for name in dict.fromkeys(n for s in view.services() for n in _named(s))]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, homes = Plan(), Homes(view)
        for _, name in keys:
            known = view.by_name(Volume, name)
            decided = known is not None and (known.node_id or known.anywhere)
            found = None if decided else _found(view, homes, name, known)
            if found is not None:
                plan.put(found)
        return plan


def _named(service: Service) -> Iterable[str]:
    """Names of the volumes that the tasks of a service share."""
    if service.spec.volumes_per_slot:
        return ()
    return [m.source for m in service.spec.task.container.mounts if m.type == "volume" and m.source]


def _found(view: View, homes: Homes, name: str, known: Volume | None) -> Volume | None:
    """The volume's record with what its tasks tell of where it is; None when they tell nothing."""
    tasks = _last_users(view, name) or _to_be(view, name)
    mount = next((m for t in tasks for m in t.spec.container.mounts if volume_name(t, m) == name), None)
    if mount is None or roams(known, mount):
        return None
    found = homes.settled(tasks[0], name, mount)
    if found is None or (known is not None and known.spec.per_node is False):
        return found
    return replace(found, node_id="", scattered=True) if len({t.node_id for t in tasks}) > 1 else found


def _last_users(view: View, name: str) -> Sequence[Task]:
    """The task of each slot that writes to the volume, by slot; when none does any more, the one that did last."""
    present: dict[str, Task] = {}
    for task in sorted((t for s in writers(view, name) for t in view.tasks_of_service(s.id)), key=age_order):
        if _wrote(view, task, name):
            present[slot_key(task)] = task
    running = [task for task in present.values() if live(task)]
    return (
        sorted(running, key=lambda t: (t.service_name, t.slot)) or sorted(present.values(), key=ended_at)[-1:]
    )


def _to_be(view: View, name: str) -> Sequence[Task]:
    """A task as a service that writes to the volume may have it, on the node that holds something under its name."""
    holders = sorted(node.id for node in view.nodes() if name in node.description.volumes)
    services = [s for s in writers(view, name) if s.spec.mode.kind.startswith("replicated")]
    if not holders or not services:
        return ()
    return (Task(id="", service_id=services[0].id, slot=1, node_id=holders[0], spec=services[0].spec.task),)


def _wrote(view: View, task: Task, name: str) -> bool:
    if not task.slot:
        return False  # a global service's: each node has its own for it
    started = bool(task.status.started_at) or task.status.state == TaskState.RUNNING
    mounts: Iterable[Mount] = task.spec.container.mounts
    return (
        started
        and view.get(Node, task.node_id) is not None
        and any(volume_name(task, m) == name and not m.read_only for m in mounts)
    )
