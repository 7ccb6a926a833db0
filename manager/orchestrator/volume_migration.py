"""The state machine of volume moves (volume migration between nodes): when services stop, when the home node changes,
and when a move is aborted.

Volumes that are mounted by the same tasks move together, as a group. One transaction changes the home node of the whole
group. Until that transaction, the old node has the authoritative data; after it, the new node does. Each volume goes
through these phases:

    copying    the data is copied while the services run; done by `manager.volumes.mover`
    copied     nearly all data has arrived; once the whole group is in this phase and the target node is ready, the
               services are told to stop
    stopping   waits until no container uses any of the volumes
    finishing  the remaining changes are copied and both copies are compared; done by `manager.volumes.mover`
    finished   once the whole group is in this phase, the home node changes and the services start there

If anything fails before the home node changes, the move is aborted and the services resume on the old node. That can
cost a restart, but never data.

The reconciler has three kinds of work key (`manager.state.Key`): `("move", group)` advances one group's move,
`("node", id)` clears the recorded move failures of a node that is active again, and `("gather", service name)` brings
a replica's inherited volumes to the node of its other volumes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager import replica_volumes, shared_volumes
from manager.backup_series import after_restore
from manager.orchestrator import volume_copies
from manager.orchestrator.tasks import blank_task
from manager.scheduler.filters import node_reason, reason_against, request_of
from manager.scheduler.usage import Usage, volumes_of
from manager.scheduler.volume_affinity import Homes, is_unbound
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import (
    SLOT_OF_LABEL,
    MovePhase,
    Node,
    NodeState,
    Reason,
    Service,
    Task,
    TaskState,
    Volume,
    VolumeCopy,
    VolumeMove,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.risks.left_data import left_on, with_left_on
from pyswarm.rules.tasks import holds_resources, live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_move_failure
from pyswarm.validation.volume_groups import connected
from pyswarm.workloads import RUN, workload_of

UNREACHABLE_TIMEOUT = 60.0
"""Seconds for which the source or target node may be unreachable before a volume move is aborted. The move is aborted
immediately if waiting would keep services down."""


class VolumeMoves:
    """The reconciler that advances volume moves between nodes from one phase to the next."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Volume):
            if obj.move is not None:
                return (("move", obj.move.group),)
            if change.after is None or (isinstance(change.before, Volume) and change.before.move):
                return self.everything(view)  # a copy may be waiting for this volume
            rehomed = isinstance(change.before, Volume) and change.before.node_id != obj.node_id
            return self.everything(view) if rehomed or obj.owner else ()
        if isinstance(obj, Service):  # it may mount the source of a copy again
            return [("move", v.move.group) for v in view.volumes() if v.move and v.move.source]
        if isinstance(obj, Task) and _waits_with_inherited_volumes(obj):
            return (("gather", obj.service_name),)
        if isinstance(obj, Node) and obj.spec.availability == "active":
            return [*self.everything(view), ("node", obj.id)]
        if isinstance(obj, Node) or (isinstance(obj, Task) and not holds_resources(obj)):
            return self.everything(view)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        keys: dict[Key, None] = {}
        for volume in view.volumes():
            if volume.move is not None:
                keys["move", volume.move.group] = None
            elif volume.owner is not None:
                keys["gather", volume.owner.service] = None
        return list(keys)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            if key[0] == "node":
                _clear_move_failures(view, key[1], plan)
                continue
            if key[0] == "gather":
                service = view.by_name(Service, key[1])
                tasks = view.tasks_of_service(service.id) if service is not None else ()
                for task in filter(_waits_with_inherited_volumes, tasks):
                    _gather(view, task, plan, now)
                continue
            volumes = [v for v in view.volumes() if v.move is not None and v.move.group == key[1]]
            if not volumes:
                continue
            if failure := _abandon_reason(view, volumes, plan, key, now):
                for volume in volumes:
                    plan.put(_aborted(view, volume, failure, now))
            else:
                _advance(view, volumes, plan, now)
        return plan


def _waits_with_inherited_volumes(task: Task) -> bool:
    return bool(task.inherited_volumes) and task.status.state == TaskState.PENDING and live(task)


def _gather(view: View, task: Task, plan: Plan, now: float) -> None:
    """If the task's volumes are on different nodes, so that no node can run it, move its inherited volumes.

    They go to the node of its named volumes, which other services may use, or else of its newest inherited volume. A
    node that has a volume's earlier data is never its destination."""
    volumes = [volume for name, _ in Homes(view).of(task) if (volume := view.by_name(Volume, name))]
    if len({volume.node_id for volume in volumes}) < 2 or any(volume.move for volume in volumes):
        return
    inherited = [volume for volume in volumes if volume.spec.name in task.inherited_volumes.values()]
    targets = {volume.node_id for volume in volumes if volume not in inherited} or {
        max(inherited, key=lambda volume: (volume.meta.created_at, volume.id)).node_id
    }
    target = view.get(Node, targets.pop())
    if targets or target is None or node_reason((), target):
        return
    for volume in inherited:
        blocked = volume.trouble or target.id in left_on(volume) or not view.is_ready(volume.node_id)
        if volume.node_id != target.id and not blocked:
            plan.put(with_new_move(volume, target.id, volume.id, now))


def _aborted(view: View, volume: Volume, failure: Reason, now: float) -> Volume:
    home = view.get(Node, volume.node_id)
    aborted = replace(volume, move=None, stranded=home is not None and home.empties)
    return with_move_failure(aborted, failure if _retry_is_pointless(view, volume) else None, now)


def _clear_move_failures(view: View, node_id: str, plan: Plan) -> None:
    """Clear the recorded move failures of the volumes on a node. The next time the node is drained, the moves are tried
    again."""
    for volume in view.volumes():
        if volume.trouble and volume.node_id == node_id:
            plan.put(with_move_failure(volume, None))


def with_new_move(volume: Volume, to: str, group: str, now: float) -> Volume:
    """Return the volume's record with a newly started move to the node `to`."""
    return replace(volume, move=VolumeMove(to=to, group=group, since=now), trouble="", move_reason=None)


def move_group(view: View, volume: Volume) -> Sequence[Volume]:
    """Return `volume` and all volumes that must move to another node together with it.

    Two volumes on the same node move together if one task mounts both, or will when its service runs again. This rule
    is applied transitively."""

    def mounted_with(member: Volume) -> Iterable[Volume]:
        for task in (*users(view, member.spec.name, volume.node_id), *future_tasks(view, member)):
            yield from local_volumes(view, task)

    return connected(volume, mounted_with)


def future_tasks(view: View, volume: Volume) -> Iterable[Task]:
    """For each service that mounts the volume, yield the task that the service would create when it runs again."""
    if (owner := replica_volumes.owner(view, volume)) and owner[1] and not owner[0].pending_delete:
        yield blank_task(view, owner[0], slot=owner[1], node_id=volume.node_id)
    for sharer in shared_volumes.sharers(view, volume):
        if not sharer.pending_delete:
            yield blank_task(view, sharer, slot=1, node_id=volume.node_id)
    base = volume.spec.labels.get(SLOT_OF_LABEL)
    slot = volume.spec.name.rpartition(".")[2] if base else "1"
    for service in view.services_with_volume(base or volume.spec.name):
        spec = service.spec
        movable = spec.mode.kind.startswith("replicated") and not (
            service.pending_delete or workload_of(spec) is RUN
        )
        if movable and spec.volumes_per_slot == bool(base) and slot.isdecimal():
            yield blank_task(view, service, slot=int(slot), node_id=volume.node_id)


def volumes_moving_with(view: View, task: Task) -> Sequence[Volume]:
    """Return the volumes that must move if the task goes to another node."""
    task_volumes = local_volumes(view, task) if view.get(Node, task.node_id) is not None else ()
    return move_group(view, task_volumes[0]) if task_volumes else ()


def users(view: View, name: str, node_id: str) -> Sequence[Task]:
    """Return the tasks on a node that use, or may still use, a volume. Tasks of global services are left out."""
    return [
        task
        for task in view.tasks_of_node(node_id)
        if task.slot and holds_resources(task) and name in volumes_of(task)
    ]


def _abandon_reason(view: View, volumes: Sequence[Volume], plan: Plan, key: Key, now: float) -> Reason | None:
    """Return why the move of these volumes must be aborted, or None if it can continue."""
    for volume in volumes:
        assert volume.move is not None, "it moves"
        if volume.move.error:
            return reason(Code.MOVE_FAILED, volume=volume.spec.name, detail=volume.move.error)
        if volume.move.source and (detail := volume_copies.failure(view, volume.move)):
            return reason(Code.MOVE_FAILED, volume=volume.spec.name, detail=detail)
        if _target_drained(view, volume):
            detail = f"node {view.hostname(volume.move.to)} was drained during the move"
            return reason(Code.MOVE_FAILED, volume=volume.spec.name, detail=detail)
        for id in (volume.move.to,) if volume.move.snapshot else (volume.node_id, volume.move.to):
            node = view.get(Node, id)
            if node is None:
                return reason(Code.MOVE_NODE_REMOVED, node=id)
            if node.status.state == NodeState.READY:
                continue
            end = node.status.since + (0.0 if _blocked_by(view, volume, node) else UNREACHABLE_TIMEOUT)
            if end <= now:
                return reason(Code.MOVE_NODE_UNREACHABLE, node=node.description.hostname)
            plan.wake_at(key, end)
    return None


def _target_drained(view: View, volume: Volume) -> bool:
    """Return whether the volume's move should be aborted because the destination node is now set to `drain`.

    A move is aborted for this reason only while the volume's services still run on the source node. Once they have been
    stopped for the final transfer, the move goes on."""
    if volume.move is None or volume.move.snapshot or not _copying(volume):
        return False
    target = view.get(Node, volume.move.to)
    return target is not None and target.spec.availability == "drain"


def _blocked_by(view: View, volume: Volume, node: Node) -> bool:
    """Return whether the volume's move causes needless downtime by waiting for the unreachable `node`.

    That is the case if all of these hold:
    - `node` is the move's destination.
    - The volume's services have already been stopped for the move.
    - They could restart on the source node if the move were aborted."""
    move, home = volume.move, view.get(Node, volume.node_id)
    assert move is not None, "it moves"
    stopped = node.id == move.to and not move.snapshot and move.phase not in ("copying", "copied")
    return stopped and home is not None and not node_reason((), home)


def _retry_is_pointless(view: View, volume: Volume) -> bool:
    """Return whether a volume move that is being aborted should not be tried again.

    A retry helps in only one case: the volume is leaving a drained node, and the destination has become unusable. The
    retry can then choose another destination."""
    assert volume.move is not None, "it moves"
    home = view.get(Node, volume.node_id)
    drained = home is not None and home.spec.availability == "drain"
    target_usable = view.is_ready(volume.move.to) and not _target_drained(view, volume)
    return bool(volume.move.error or volume.move.snapshot) or not drained or target_usable


def _advance(view: View, volumes: Sequence[Volume], plan: Plan, now: float) -> None:
    phases = {volume.move.phase for volume in volumes if volume.move is not None}
    target_ready = all(view.is_ready(volume.move.to) for volume in volumes if volume.move is not None)
    sources = [source for v in volumes if v.move and (source := view.by_name(Volume, v.move.source))]
    if any(source.move or volume_copies.writing_tasks(view, source) for source in sources):
        return
    if phases == {"copied"} and target_ready:
        _enter_phase(plan, volumes, "stopping")
    elif phases == {"stopping"} and not any(_in_use(view, v) for v in volumes):
        _enter_phase(plan, volumes, "finishing")
    elif phases == {"finished"}:
        for source in sources:
            plan.put(volume_copies.settled(source))
        for volume in volumes:
            assert volume.move is not None, "it moves"
            if source := volume_copies.settled_by_restore(view, volume, volume.move):
                plan.put(source)
            plan.put(_arrived(view, volume, volume.move, now))


def _in_use(view: View, volume: Volume) -> bool:
    """Return whether a task on the volume's home node may still write to it. During a restore from a backup, the tasks
    of a home node that is down are ignored, so that the restore does not wait for that node."""
    lost = not view.is_ready(volume.node_id)
    restored = volume.move is not None and volume.move.snapshot
    return not (lost and restored) and bool(users(view, volume.spec.name, volume.node_id))


def _arrived(view: View, volume: Volume, move: VolumeMove, now: float) -> Volume:
    """Return the volume's record as it is after a completed move, with the volume assigned to the destination node.

    If the volume is replicated, the data left on the source node becomes a replica. This does not apply when the move
    was a restore from a backup."""
    copied = volume.spec.copies > 1 and volume.node_id and not (move.snapshot or move.source)
    previous = (VolumeCopy(node_id=volume.node_id, at=now),) if copied else ()
    others = (
        replace(copy, known="") for copy in volume.copies if copy.node_id not in (move.to, volume.node_id)
    )
    copies = (*previous, *others)[: max(volume.spec.copies - 1, 0)]
    backups = after_restore(volume, move, view.new_id(), now) if move.snapshot else volume.backups
    moved = replace(volume, node_id=move.to, move=None, copies=copies, started_from=0.0, backups=backups)
    return with_left_on(moved, left_on(volume))


def _enter_phase(plan: Plan, volumes: Sequence[Volume], phase: MovePhase) -> None:
    for volume in volumes:
        assert volume.move is not None, "it moves"
        plan.put(replace(volume, move=replace(volume.move, phase=phase)))


# ------------------------------------------------------------------------------------------------ drained nodes


def move_with_tasks(plan: Plan, view: View, node: Node, tasks: Iterable[Task], now: float) -> set[str]:
    """Start moving the volumes of a drained node's tasks to other nodes. Returns the ids of the tasks that keep running
    while their volumes are copied.

    If no other node can take both a task and its volumes, the task is stopped immediately. Its replacement task then
    stays pending."""
    kept_running: set[str] = set()
    move_started: dict[str, bool] = {}
    for task in tasks:
        volumes = local_volumes(view, task)
        if not task.slot or not live(task) or not volumes:
            continue
        moving = [move_started[v.id] if v.id in move_started else _copying(v) for v in volumes]
        if not any(moving) and volumes[0].id not in move_started:
            group = move_group(view, volumes[0])
            held = any(v.move is not None or (v.trouble and v.stranded) for v in group)
            to = "" if held else _drain_target(view, group, node)
            for volume in group:
                move_started[volume.id] = bool(to)
                if to:
                    plan.put(with_new_move(volume, to, volumes[0].id, now))
            moving = [bool(to)]
        if all(moving):
            kept_running.add(task.id)
    return kept_running


def local_volumes(view: View, task: Task) -> Sequence[Volume]:
    """Return the task's volumes whose home node (the node that has their data) is the node on which the task runs."""
    found = ((view.by_name(Volume, volume_name(task, mount)), mount) for mount in mounts_of(task))
    return [
        v for v, mount in found if v is not None and v.node_id == task.node_id and not is_unbound(v, mount)
    ]


def _copying(volume: Volume) -> bool:
    return volume.move is not None and volume.move.phase in ("copying", "copied")


def _drain_target(view: View, volumes: Sequence[Volume], home: Node) -> str:
    """Choose the node to which the volumes of the drained node `home` move. Returns "" if no node can take them.

    A node that already has a replica of one of the volumes is preferred, because less data must be copied."""
    eligible = [node.id for node in eligible_targets(view, volumes, home)]
    copies = {copy.node_id for volume in volumes for copy in volume.copies}
    return next((id for id in eligible if id in copies), eligible[0] if eligible else "")


def eligible_targets(view: View, volumes: Sequence[Volume], home: Node) -> Iterable[Node]:
    """Return the nodes that can run every task that uses one of the volumes, those with the fewest tasks first."""
    nodes = sorted(
        (n for n in view.nodes() if n.id != home.id), key=lambda n: (len(view.tasks_of_node(n.id)), n.id)
    )
    present = _live_users(view, volumes)
    following = [_successor(view, task) for task in present]
    # An update that fits on no node will be rolled back.
    fits = following != present and any(not reason_against_all(view, node, following) for node in nodes)
    return (node for node in nodes if not reason_against_all(view, node, following if fits else present))


def stranded_service(view: View, volumes: Sequence[Volume], to: Node) -> str:
    """Check whether the services that use these volumes could run on the node `to`. Returns "" if they all could.
    Otherwise returns a message with the name of a service that could not, and the reason."""
    return reason_against_all(view, to, [_successor(view, task) for task in _live_users(view, volumes)])


def _live_users(view: View, volumes: Sequence[Volume]) -> list[Task]:
    return list({t.id: t for v in volumes for t in users(view, v.spec.name, v.node_id) if live(t)}.values())


def _successor(view: View, task: Task) -> Task:
    """Return the task that would replace `task` after its volumes have moved to another node. The replacement has the
    service's current spec, so it may need more resources than `task`."""
    service = view.get(Service, task.service_id)
    if service is None or task.spec_version == service.spec_version:
        return task
    new = blank_task(view, service, slot=task.slot, node_id="")
    return replace(task, spec=new.spec, endpoint=new.endpoint)


def reason_against_all(view: View, node: Node, tasks: Sequence[Task]) -> str:
    """Return why the node cannot run all of these tasks; "" if it can."""
    usage = Usage.of(view.tasks_of_node(node.id))
    for number, task in enumerate(tasks):
        unassigned = replace(task, node_id="")
        request = request_of(unassigned, view)
        remaining = tuple(
            each for each in request.namespace_owners if all(each[0] != t.service_name for t in tasks)
        )
        request = replace(request, volumes=(), stopping=frozenset(), namespace_owners=remaining)
        if refusal := reason_against(request, node, usage):
            return f"service {task.service_name} could not run on that node ({refusal})"
        placed = replace(task, node_id=node.id, status=replace(task.status, state=TaskState.ASSIGNED))
        usage.replace(f"{task.id}/{number}", placed)
    return ""
