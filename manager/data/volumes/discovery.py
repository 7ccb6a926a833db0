"""Records which node has each volume's data (the volume's home node), where the record is missing or lacks it.

No data is moved. The home node is inferred from the tasks that write to the volume: it is the node where they run, or
last ran. If they are on several nodes, each node keeps its own separate volume, unless the volume's spec sets
`per_node` to false. If there are no such tasks, the home is a node that reports having a volume of that name. A volume
that was never used gets its home from the scheduler instead.

It also records the data that a node is known to have: see `_stored_volumes`.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.mounts.volume_affinity import Homes, is_unbound, writers
from manager.scheduler.usage import volumes_of
from pyswarm.objects import Node, Service, Task, TaskState, Volume, volume_name
from pyswarm.objects.volumes import writes_to
from pyswarm.rules.tasks.states import age_order, ended_at, live, slot_key


class HomeFinder:
    """The reconciler that records the home node (the node that has the data) of volumes that have none yet."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        if isinstance(after, Service) and (not isinstance(before, Service) or before.spec != after.spec):
            return [("volume", name) for name in _shared_volume_names(after)]
        if isinstance(after, Volume) and not after.node_id:
            return (("volume", after.spec.name),)
        if isinstance(after, Volume) and after.generation is None and not after.stored_on:
            return (("node", after.node_id),)
        if isinstance(after, Node) and (
            not isinstance(before, Node) or before.description.volumes != after.description.volumes
        ):
            return (("node", after.id),)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        for name in dict.fromkeys(n for s in view.services() for n in _shared_volume_names(s)):
            yield "volume", name
        for service in view.services():
            if service.spec.volumes_per_slot and not service.pending_delete:
                yield "service", service.id
        for node in view.nodes():
            yield "node", node.id

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, homes = Plan(), Homes(view)
        for volume in _lost_slot_volumes(view, homes, [id for kind, id in keys if kind == "service"]):
            plan.put(volume)
        nodes = [node for kind, id in keys if kind == "node" and (node := view.node(id))]
        for volume in _stored_volumes(view, nodes):
            plan.put(volume)
        for name in (name for kind, name in keys if kind == "volume"):
            known = view.by_name(Volume, name)
            decided = known is not None and (known.node_id or known.anywhere)
            found = None if decided else _with_inferred_home(view, homes, name, known)
            if found is not None:
                # The nodes report their replicas too, which must not be taken for the live data.
                holders = tuple(node.id for node in view.nodes() if name in node.description.volumes)
                plan.put(
                    replace(found, unchecked_nodes=holders) if found.node_id and len(holders) > 1 else found
                )
        return plan


def _stored_volumes(view: View, nodes: Iterable[Node]) -> Iterable[Volume]:
    """Yield, with `stored_on` set, the volumes that were written before their record had a home."""
    for node in nodes:
        running = (task for task in view.tasks_of_node(node.id) if task.status.started_at and live(task))
        mounted = {name for task in running for name in volumes_of(task)}
        for name in sorted({*mounted, *node.description.volumes}):
            volume = view.by_name(Volume, name)
            if volume is None or volume.node_id != node.id or volume.generation or volume.stored_on:
                continue
            # The node's list alone is no proof: it may name an earlier volume that has been removed since.
            if name in mounted or volume.uses:
                yield replace(volume, stored_on=node.id)


def _lost_slot_volumes(view: View, homes: Homes, service_ids: Sequence[str]) -> Iterable[Volume]:
    """Return new records for the replicas' own volumes that have data on a node, but no record."""
    records: dict[str, Volume] = {}
    for task in sorted((t for id in service_ids for t in view.tasks_of_service(id)), key=age_order):
        if not task.slot_volumes or (node := view.get(Node, task.node_id)) is None:
            continue
        for mount in task.spec.container.mounts:
            name = volume_name(task, mount)
            lost = name and homes.record(name) is None and (live(task) or name in node.description.volumes)
            if lost and (record := homes.settled(task, name, mount)):
                records[name] = record
    return records.values()


def _shared_volume_names(service: Service) -> Iterable[str]:
    """Return the names of the volumes that a service's tasks share."""
    if service.spec.volumes_per_slot:
        return ()
    return [m.source for m in service.spec.task.container.mounts if m.type == "volume" and m.source]


def _with_inferred_home(view: View, homes: Homes, name: str, known: Volume | None) -> Volume | None:
    """Return the volume's record with its home node inferred from where its tasks run or last ran. Returns None if the
    tasks do not indicate a node."""
    tasks = _last_users(view, name) or _placeholder_writer(view, name)
    mount = next((m for t in tasks for m in t.spec.container.mounts if volume_name(t, m) == name), None)
    if mount is None or is_unbound(known, mount):
        return None
    found = homes.settled(tasks[0], name, mount)
    if found is None or (known is not None and known.spec.per_node is False):
        return found
    return replace(found, node_id="", scattered=True) if len({t.node_id for t in tasks}) > 1 else found


def _last_users(view: View, name: str) -> Sequence[Task]:
    """Return the tasks that write to the volume and have neither ended nor been told to stop.

    The result has one task per replica, sorted by replica number. If there are no such tasks, it has only the task that
    last wrote to the volume.
    """
    present: dict[str, Task] = {}
    for task in sorted((t for s in writers(view, name) for t in view.tasks_of_service(s.id)), key=age_order):
        if _wrote(view, task, name):
            present[slot_key(task)] = task
    running = [task for task in present.values() if live(task)]
    return (
        sorted(running, key=lambda t: (t.service_name, t.slot)) or sorted(present.values(), key=ended_at)[-1:]
    )


def _placeholder_writer(view: View, name: str) -> Sequence[Task]:
    """Return a dummy task that stands in for the volume's last writer, for use when no real writer is known.

    The caller infers from a writer's node where the volume's data is. The dummy task is therefore placed on a node that
    reports having a volume of that name. It belongs to a service that writes to the volume. Returns () if there is no
    such node or service.
    """
    holders = sorted(node.id for node in view.nodes() if name in node.description.volumes)
    services = [s for s in writers(view, name) if s.spec.mode.kind.startswith("replicated")]
    if not holders or not services:
        return ()
    return (Task(id="", service_id=services[0].id, slot=1, node_id=holders[0], spec=services[0].spec.task),)


def _wrote(view: View, task: Task, name: str) -> bool:
    if not task.slot:
        return False  # a global service has a separate volume on each node
    started = bool(task.status.started_at) or task.status.state == TaskState.RUNNING
    return started and view.get(Node, task.node_id) is not None and writes_to(task, name)
