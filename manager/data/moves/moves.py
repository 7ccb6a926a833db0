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

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves.move_turns import may_stop_tasks
from manager.data.volumes.operations import failure_of, move_of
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
from pyswarm.objects.volume_operations import Move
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
                return self.everything(view)  # the rest of its group or replica may be waiting for it
            rehomed = isinstance(change.before, Volume) and change.before.node_id != obj.node_id
            return self.everything(view) if rehomed or obj.owner else ()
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
            volumes = [v for v in view.volumes() if v.operation == Move() and move_of(v).group == key[1]]
            if not volumes:
                continue
            if failure := _abandon_reason(view, volumes, now, partial(plan.wake_at, key)):
                for volume in volumes:
                    # A node that was only unreachable or drained gets another chance when it is back.
                    move = move_of(volume)
                    plan.put(aborted(view, volume, failure, [move.to] if move.error else [], now))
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


def aborted(view: View, volume: Volume, failure: Reason, given_up: Iterable[str], now: float) -> Volume:
    """Return the volume after its operation has failed. A drain does not try the nodes with the ids `given_up`."""
    home = view.get(Node, volume.node_id)
    drained = home is not None and home.spec.availability == "drain"
    failed_targets = {*volume.failed_targets, *given_up} if drained else ()
    ended = replace(without_move(volume), stranded=drained, failed_targets=tuple(sorted(failed_targets)))
    return with_move_failure(ended, failure, now)


def _clear_move_failures(view: View, node_id: str, plan: Plan) -> None:
    """Clear the recorded move failures of the volumes on a node. The next time the node is drained, the moves are tried
    again."""
    for volume in view.volumes():
        if volume.node_id == node_id and (volume.trouble or volume.failed_targets):
            plan.put(with_move_failure(replace(volume, failed_targets=()), None))


def with_new_move(volume: Volume, to: str, group: str, now: float) -> Volume:
    """Return the volume's record with a newly started move to the node `to`."""
    return replace(volume, move=VolumeMove(to=to, group=group, since=now), trouble="", move_reason=None)


def _abandon_reason(
    view: View, volumes: Sequence[Volume], now: float, wake_at: Callable[[float], object]
) -> Reason | None:
    """Return why the move of these volumes must be aborted, or None if it can continue."""
    if error := find_error(view, volumes):
        return error
    for volume in volumes:
        target_id = move_of(volume).to
        if _target_drained(view, volume):
            return failure_of(volume, phrase("node {} was drained during the move", view.hostname(target_id)))
        for node_id in (volume.node_id, target_id):
            patience = 0.0 if _blocked_by(view, volume, node_id) else UNREACHABLE_TIMEOUT
            if failure := find_node_failure(view, node_id, patience, now, wake_at):
                return failure
    return _find_filled_target(view, volumes)


def find_error(view: View, volumes: Sequence[Volume]) -> Reason | None:
    """Return the error that a step on one of these volumes has recorded."""
    failed = next((volume for volume in volumes if move_of(volume).error), None)
    return failed and failure_of(failed, about_work(view, move_of(failed).error, volumes))


def find_node_failure(
    view: View, node_id: str, patience: float, now: float, wake_at: Callable[[float], object]
) -> Reason | None:
    """Return a failure if the node was removed, or has been unreachable for `patience` seconds."""
    node = view.node(node_id)
    if node is None:
        return reason(Code.MOVE_NODE_REMOVED, node=node_id)
    if node.status.state != NodeState.READY:
        if node.status.since + patience <= now:
            return reason(Code.MOVE_NODE_UNREACHABLE, node=node.description.hostname)
        wake_at(node.status.since + patience)
    return None


def _find_filled_target(view: View, volumes: Sequence[Volume]) -> Reason | None:
    """The scheduler keeps no room for a move, so look again before a drain stops the volumes' tasks."""
    first = volumes[0]
    move, home = first.move, view.node(first.node_id)
    if move is None or move.phase != "copied":
        return None
    target = view.node(move.to)
    if home is None or home.spec.availability != "drain" or target is None or node_reason((), target):
        return None
    has_users = any(users(view, volume.spec.name, home.id) for volume in volumes)
    if has_users and (detail := lack_of_room(view, volumes, target)):
        return failure_of(first, phrase("{}", detail))
    return None


def _target_drained(view: View, volume: Volume) -> bool:
    """Return whether the volume's move should be aborted because the destination node is now set to `drain`.

    A move is aborted for this reason only while the volume's services still run on the source node. Once they have been
    stopped for the final transfer, the move goes on."""
    if volume.move is None or not _copying(volume):
        return False
    target = view.get(Node, volume.move.to)
    return target is not None and target.spec.availability == "drain"


def _blocked_by(view: View, volume: Volume, node_id: str) -> bool:
    """Return whether the volume's move causes needless downtime by waiting for an unreachable node.

    That is the case if all of these hold:
    - The node is the move's destination.
    - The volume's services have already been stopped for the move.
    - They could restart on the source node if the move were aborted."""
    home = view.get(Node, volume.node_id)
    stopped = node_id == move_of(volume).to and not _copying(volume)
    return stopped and home is not None and not node_reason((), home)


def _awaits_turn(view: View, volumes: Sequence[Volume]) -> bool:
    """Return whether these volumes are ready for the last pass of a move."""
    return all(move.phase == "copied" and view.is_ready(move.to) for move in map(move_of, volumes))


def _advance(view: View, volumes: Sequence[Volume], plan: Plan, now: float) -> None:
    phases = {move_of(volume).phase for volume in volumes}
    if phases == {"stopping"} and not any(is_in_use(view, v) for v in volumes):
        _enter_phase(plan, volumes, "finishing")
    elif phases == {"finished"}:
        plan.puts.extend(with_left_on(arrived(v, move_of(v), now), left_on(v)) for v in volumes)


def _enter_phase(plan: Plan, volumes: Sequence[Volume], phase: MovePhase) -> None:
    plan.puts.extend(replace(volume, move=replace(move_of(volume), phase=phase)) for volume in volumes)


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
