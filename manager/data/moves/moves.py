"""The state machine of volume moves (volume migration between nodes): when services stop, when the home node changes,
and when a move is aborted.

Volumes that are mounted by the same tasks move together, as a group. One transaction changes the home node of the whole
group. Until that transaction, the old node has the authoritative data; after it, the new node does. Each volume goes
through these phases:

    copying    the data is copied while the services run; done by `manager.data.moves.mover`
    copied     nearly all data has arrived; once the whole group is in this phase and the target node is ready, the
               services are told to stop in their turn (`manager.data.moves.move_turns`)
    stopping   waits until no container uses any of the volumes
    finishing  the remaining changes are copied and both copies are compared; done by `manager.data.moves.mover`
    finished   once the whole group is in this phase, the home node changes and the services start there

If anything fails before the home node changes, the move is aborted and the services resume on the old node. That can
cost a restart, but never data. A drain then tries the next node. If none is left, the tasks that have not been stopped
yet keep running on the drained node.

The reconciler has three kinds of work key (`manager.core.state.Key`): `("move", group)` advances one group's move,
`("node", id)` clears the recorded move failures of a node that is active again, and `("gather", service name)` brings
a replica's inherited volumes to the node of its other volumes."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves import swaps
from manager.data.moves.move_turns import may_stop_tasks
from manager.data.restore_points.replaced import begin_replaced_point
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.users import (
    about_work,
    arriving_tasks,
    eligible_targets,
    is_in_use,
    lack_of_room,
    move_group,
    users,
)
from manager.mounts.volume_affinity import Homes, local_volumes
from manager.mounts.volume_generations import arrived, without_move
from manager.scheduler.filters import node_reason
from pyswarm.identity.mentions import mention
from pyswarm.objects import (
    MovePhase,
    Node,
    NodeState,
    Reason,
    Service,
    Task,
    TaskState,
    Volume,
    VolumeMove,
)
from pyswarm.rules.tasks.states import holds_resources, live
from pyswarm.rules.volumes.left_data import left_on, with_left_on
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_move_failure

UNREACHABLE_TIMEOUT = 120.0
"""Seconds for which the source or target node may be unreachable before a volume move is aborted. The move is aborted
immediately if waiting would keep services down."""
TURN_CHECK_PERIOD = 0.5
"""Seconds between the checks whether a copied volume's tasks may stop."""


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
        stopping: set[str] = set()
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
            if any(volume.replacement for volume in volumes):
                plan.puts.extend(swaps.advance(view, volumes, now))
            elif failure := _abandon_reason(view, volumes, plan, key, now):
                for volume in volumes:
                    plan.put(_aborted(view, volume, failure, now))
            elif not _awaits_turn(view, volumes):
                _advance(view, volumes, plan, now)
            elif may_stop_tasks(view, volumes, stopping, now):
                _enter_phase(plan, volumes, "stopping")
                stopping.update(volume.spec.name for volume in volumes)
            else:
                plan.wake_at(key, now + TURN_CHECK_PERIOD)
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
    drained = home is not None and home.spec.availability == "drain"
    failed_targets = {*volume.failed_targets, *_targets_to_give_up(view, volume)} if drained else ()
    aborted = replace(without_move(volume), stranded=drained, failed_targets=tuple(sorted(failed_targets)))
    return with_move_failure(aborted, failure, now)


def _targets_to_give_up(view: View, volume: Volume) -> list[str]:
    """Return the ids of the nodes that a drain should not try after this aborted move."""
    move = volume.move
    assert move is not None, "it moves"
    if move.snapshot or move.source:
        # Any new move would erase the failure of this restore or copy before the user has seen it.
        return [node.id for node in view.nodes()]
    # A node that was only unreachable or drained gets another chance when it is back.
    return [move.to] if move.error else []


def _clear_move_failures(view: View, node_id: str, plan: Plan) -> None:
    """Clear the recorded move failures of the volumes on a node. The next time the node is drained, the moves are tried
    again."""
    for volume in view.volumes():
        if volume.node_id == node_id and (volume.trouble or volume.failed_targets):
            plan.put(with_move_failure(replace(volume, failed_targets=()), None))


def with_new_move(volume: Volume, to: str, group: str, now: float) -> Volume:
    """Return the volume's record with a newly started move to the node `to`."""
    return replace(volume, move=VolumeMove(to=to, group=group, since=now), trouble="", move_reason=None)


def _abandon_reason(view: View, volumes: Sequence[Volume], plan: Plan, key: Key, now: float) -> Reason | None:
    """Return why the move of these volumes must be aborted, or None if it can continue."""
    for volume in volumes:
        assert volume.move is not None, "it moves"
        if volume.move.error:
            return reason(
                Code.MOVE_FAILED, volume=mention(volume), detail=about_work(view, volume.move.error, volumes)
            )
        if volume.move.source and (detail := volume_copies.failure(view, volume.move)):
            return reason(Code.MOVE_FAILED, volume=mention(volume), detail=detail)
        if _target_drained(view, volume):
            detail = phrase("node {} was drained during the move", view.hostname(volume.move.to))
            return reason(Code.MOVE_FAILED, volume=mention(volume), detail=detail)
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
    return _find_filled_target(view, volumes)


def _find_filled_target(view: View, volumes: Sequence[Volume]) -> Reason | None:
    """The scheduler keeps no room for a move, so look again before a drain stops the volumes' tasks."""
    first = volumes[0]
    move, home = first.move, view.node(first.node_id)
    if move is None or move.phase != "copied" or move.snapshot or move.source:
        return None
    target = view.node(move.to)
    if home is None or home.spec.availability != "drain" or target is None or node_reason((), target):
        return None
    has_users = any(users(view, volume.spec.name, home.id) for volume in volumes)
    if has_users and (detail := lack_of_room(view, volumes, target)):
        return reason(Code.MOVE_FAILED, volume=mention(first), detail=phrase("{}", detail))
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


def _awaits_turn(view: View, volumes: Sequence[Volume]) -> bool:
    """Return whether these volumes are ready for the last pass of a move. A restore or `volume copy` takes no turn."""
    moves = [volume.move for volume in volumes if volume.move is not None]
    return all(
        move.phase == "copied" and view.is_ready(move.to) and not (move.snapshot or move.source)
        for move in moves
    )


def _advance(view: View, volumes: Sequence[Volume], plan: Plan, now: float) -> None:
    phases = {volume.move.phase for volume in volumes if volume.move is not None}
    target_ready = all(view.is_ready(volume.move.to) for volume in volumes if volume.move is not None)
    sources = [source for v in volumes if v.move and (source := view.by_name(Volume, v.move.source))]
    if any(source.move or volume_copies.writing_tasks(view, source) for source in sources):
        return
    if phases == {"copied"} and target_ready:
        _enter_phase(plan, volumes, "stopping")
    elif phases == {"stopping"} and not any(is_in_use(view, v) for v in volumes):
        _enter_phase(plan, volumes, "finishing")
    elif phases == {"finished"}:
        if replaced := [v for v in volumes if v.move and (v.move.snapshot or v.move.source)]:
            cause = "volume copy" if sources else "volume restore"
            begin_replaced_point(view, plan.put, replaced, cause, now)
        for source in sources:
            plan.put(volume_copies.settled(source))
        for volume in volumes:
            assert volume.move is not None, "it moves"
            if source := volume_copies.settled_by_restore(view, volume, volume.move):
                plan.put(source)
            is_chosen = volume.move.snapshot or volume.move.source  # which ends a notice about an empty start
            plan.put(with_left_on(arrived(volume, volume.move, now), () if is_chosen else left_on(volume)))


def _enter_phase(plan: Plan, volumes: Sequence[Volume], phase: MovePhase) -> None:
    for volume in volumes:
        assert volume.move is not None, "it moves"
        plan.put(replace(volume, move=replace(volume.move, phase=phase)))


# ------------------------------------------------------------------------------------------------ drained nodes


def move_with_tasks(plan: Plan, view: View, node: Node, tasks: Iterable[Task], now: float) -> set[str]:
    """Start moving the volumes of a drained node's tasks to other nodes. Returns the ids of the tasks that keep
    running, because their volumes are being copied or have failed to move.

    If no other node can take both a task and its volumes, the task is stopped immediately. Its replacement task then
    stays pending."""
    kept_running: set[str] = set()
    started: set[str] = set()
    for task in tasks:
        volumes = local_volumes(view, task)
        if not task.slot or not live(task) or not volumes:
            continue
        if volumes[0].id not in started:
            group = move_group(view, volumes[0])
            if not any(volume.move for volume in group) and (to := drain_target(view, group, plan)):
                for volume in group:
                    plan.put(with_new_move(volume, to, volumes[0].id, now))
                    started.add(volume.id)
        if all(volume.id in started or _copying(volume) or volume.is_stranded for volume in volumes):
            kept_running.add(task.id)
    return kept_running


def _copying(volume: Volume) -> bool:
    return volume.move is not None and volume.move.phase in ("copying", "copied")


def drain_target(view: View, volumes: Sequence[Volume], plan: Plan) -> str:
    """Choose the node to which the volumes of a drained node move. Returns "" if no node can take them.

    A node that already has a replica of one of the volumes is preferred, because less data must be copied. One that
    warns about its disk comes last. Whether the data fits shows before the first pass, which then fails at once.
    The tasks of other moves, under way or in `plan`, count as if they had arrived."""
    if any(volume.is_scratch for volume in volumes):
        return ""  # its replacement needs it where it is
    failed = {node_id for volume in volumes for node_id in volume.failed_targets}
    with_replica = {copy.node_id for volume in volumes for copy in volume.copies}
    planned = (obj for obj in plan.puts if isinstance(obj, Volume))
    arriving = arriving_tasks(view, (*view.volumes(), *planned))
    services = {
        task.service_id for volume in volumes for task in users(view, volume.spec.name, volume.node_id)
    }

    def rank(node: Node) -> tuple[bool, bool, int, int]:
        tasks = [*filter(live, view.tasks_of_node(node.id)), *arriving.get(node.id, ())]
        siblings = sum(task.service_id in services for task in tasks)
        return node.id not in with_replica, node.is_short_of_space, siblings, len(tasks)

    candidates = [node for node in eligible_targets(view, volumes, arriving) if node.id not in failed]
    return min(candidates, key=rank).id if candidates else ""
