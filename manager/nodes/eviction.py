"""Evicts tasks from nodes that are down, drained or removed, or that no longer meet the tasks' requirements.

An evicted task gets the desired state SHUTDOWN, and its service then creates a replacement. Tasks on a node that was
removed, or has been down for a day, become ORPHANED: no further status is expected for them.

A drained node's serving replicas are only marked here, and `drain` replaces them in turns.

Each node is reconciled separately. When a service's constraints change, all nodes that have its tasks are checked."""

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves.moves import move_with_tasks
from manager.mounts.volume_affinity import Homes, local_volumes
from manager.scheduler.filters import same_for_placement
from manager.services.rollouts import shutdowns
from manager.services.rollouts.drain import mark_leaving
from pyswarm.identity.workloads import FOLLOWS_AVAILABILITY
from pyswarm.objects import Node, NodeState, Service, Task, TaskState, Volume, alive
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.tasks.states import (
    ACTIVE_UPDATE,
    PAUSED_UPDATE,
    holds_resources,
    is_global,
    is_job,
    live,
    running,
    wanted,
)
from pyswarm.rules.tasks.up_to_date import same_work
from pyswarm.specs import GenericResource
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error

ORPHAN_AFTER = 86_400.0
"""Seconds a node has to be down before its tasks count as lost."""


class ConstraintEnforcer:
    """Evicts tasks from nodes on which they may not stay."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        obj = change.obj
        if isinstance(obj, Node):
            return () if same_for_placement(change) else (("node", obj.id),)
        if isinstance(before, Service) and isinstance(after, Service) and _constraints_changed(before, after):
            return [
                ("node", id)
                for id in sorted({t.node_id for t in view.tasks_of_service(after.id) if t.node_id})
            ]
        if isinstance(before, Volume):
            return [
                ("node", id)
                for id in _nodes_affected_by(view, before, after if isinstance(after, Volume) else None)
            ]
        if isinstance(after, Volume) and after.node_id:
            return [("node", id) for id in (after.node_id, *_earlier_reader_nodes(view, after))]
        if isinstance(before, Task) and shutdowns.ends_a_wait(view, change):
            return (("node", before.node_id),)
        if isinstance(before, Task) and live(before) and not _live(after):
            return [("node", t.node_id) for t in view.tasks_of_slot(before) if _on_drained_node(view, t)]
        if isinstance(after, Task) and _started_before_reboot(view, after):
            return (("node", after.node_id),)
        if isinstance(after, Task) and _newly_assigned(before, after):
            node = view.get(Node, after.node_id)
            if node is None or node.status.state == NodeState.DOWN or node.empties:
                return (("node", after.node_id),)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        nodes = {node.id for node in view.nodes()}
        nodes.update(task.node_id for task in view.tasks() if task.node_id and task.node_id not in nodes)
        return [("node", id) for id in sorted(nodes)]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            node = view.get(Node, key[1])
            tasks = view.tasks_of_node(key[1])
            if node is None:
                _orphan(plan, tasks, now, Code.NODE_REMOVED)
            elif node.status.state == NodeState.DOWN:
                _evict_from_down_node(plan, key, node, tasks, now)
            else:
                _evict_from_live_node(plan, view, node, mark_leaving(plan, view, node, tasks, now), now)
        return plan


def _evict_from_live_node(plan: Plan, view: View, node: Node, tasks: list[Task], now: float) -> None:
    if not node.empties:
        _shut_down(plan, (_mark_replaced(view, task) for task in misplaced(view, node, tasks, now)))
        return
    if node.status.state == NodeState.DISCONNECTED:
        # No volume moves: the machine would be off before the copy ends, and usually it comes back.
        _shut_down(
            plan, (task for task in tasks if live(task) and not shutdowns.awaits_dependents(view, task))
        )
        return
    if node.status.state == NodeState.READY:
        exempt = [task for task in tasks if not FOLLOWS_AVAILABILITY.holds(task)]
        _shut_down(plan, misplaced(view, node, exempt, now))
        tasks = [task for task in tasks if FOLLOWS_AVAILABILITY.holds(task)]
    kept_running = move_with_tasks(plan, view, node, tasks, now)
    _shut_down(plan, (task for task in tasks if live(task) and task.id not in kept_running))


def _constraints_changed(before: Service, after: Service) -> bool:
    """Return whether, after this change to a service, its tasks must be checked against its placement constraints
    again.

    They must if the placement settings have changed. They also must if the state of the service's rolling update has
    changed, because old tasks may violate the new constraints while an update is under way."""
    previous, current = before.update_status, after.update_status
    ended = (previous.state if previous is not None else "") != (current.state if current is not None else "")
    return ended or before.spec.task.placement != after.spec.task.placement


def _nodes_affected_by(view: View, before: Volume, after: Volume | None) -> list[str]:
    """Return the ids of the nodes whose tasks may have to be evicted after a volume changed from `before` to `after`.

    Tasks are affected if the volume's data now belongs on another node, or if a move of the volume has started,
    progressed or ended.
    """
    if after is None or after.node_id in ("", before.node_id):
        same = after is not None and after.move == before.move
        return [before.node_id] if before.node_id and not same else []
    return (
        [before.node_id]
        if before.node_id
        else [n.id for n in view.nodes() if n.id != after.node_id or after.move]
    )


def _earlier_reader_nodes(view: View, volume: Volume) -> list[str]:
    """Return the ids of the nodes that may have tasks which mount the volume, although its data is elsewhere.

    A volume is assigned to a node only when the first task that writes to it is placed. Read-only tasks may have been
    placed on other nodes before that. So this returns all nodes, except the volume's own, that have tasks of services
    that mount the volume.
    """
    tasks = (t for s in view.services_with_volume(volume.spec.name) for t in view.tasks_of_service(s.id))
    return sorted({t.node_id for t in tasks if t.node_id and t.node_id != volume.node_id})


def _live(after: object) -> bool:
    return isinstance(after, Task) and live(after)


def _on_drained_node(view: View, task: Task) -> bool:
    """Return whether the task is on a node that is being drained or shut down, and is still meant to run.

    Such a task keeps running only until its replacement is running.
    """
    node = view.get(Node, task.node_id) if live(task) else None
    return node is not None and node.empties


def _started_before_reboot(view: View, task: Task) -> bool:
    """A task that was still starting when its node's turn to reboot began has to move too, once it runs."""
    node = view.node(task.node_id) if running(task) and not task.leaving_since else None
    return node is not None and node.leaves_for_reboot


def _newly_assigned(before: object, after: Task) -> bool:
    if not after.node_id or not live(after):
        return False
    return not isinstance(before, Task) or before.node_id != after.node_id


def _mark_replaced(view: View, task: Task) -> Task:
    """A server that only has to stop for a copy or a restore returns afterwards, whatever its restart policy."""
    service = view.get(Service, task.service_id)
    gets_new_data = any(volume.gets_new_data for volume in local_volumes(view, task))
    if service and gets_new_data and can_pause(service.spec) and not is_job(service):
        return replace(task, stopped_by_replacement=True)
    return task


def _shut_down(plan: Plan, tasks: Iterable[Task]) -> None:
    for task in tasks:
        plan.put(replace(task, desired_state=TaskState.SHUTDOWN, waiting_for="", waiting_reason=None))


def _orphan(plan: Plan, tasks: Iterable[Task], now: float, why: Code) -> None:
    for task in tasks:
        if not alive(task.status.state):
            continue
        status = replace(
            task.status, state=TaskState.ORPHANED, timestamp=now, message="orphaned", finished_at=now
        )
        status = with_error(status, reason(why), now)
        desired = max(task.desired_state, TaskState.SHUTDOWN)
        plan.put(
            replace(
                task, status=status, desired_state=TaskState(desired), waiting_for="", waiting_reason=None
            )
        )


def _evict_from_down_node(plan: Plan, key: Key, node: Node, tasks: Iterable[Task], now: float) -> None:
    held = [task for task in tasks if alive(task.status.state)]
    if not held:
        return
    lost_at = node.status.since + ORPHAN_AFTER
    if node.status.since and lost_at <= now:
        _orphan(plan, held, now, Code.NODE_DOWN_TOO_LONG)
        return
    if node.status.since:
        plan.wake_at(key, lost_at)
    for task in held:
        if wanted(task):
            _shut_down(plan, [replace(marked_lost(task, now), evicted=True)])
        elif (marked := marked_lost(task, now)) is not task:
            plan.put(marked)


def marked_lost(task: Task, now: float) -> Task:
    """Return a task of a down node, with a status that no longer shows its container as running."""
    if task.status.lost_at or task.status.state < TaskState.STARTING:
        return task
    return replace(task, status=replace(task.status, lost_at=now))


def misplaced(view: View, node: Node, tasks: Iterable[Task], now: float) -> list[Task]:
    """Return the node's tasks that must be evicted: they violate their placement constraints, need a volume that is on
    another node, or no longer fit in the node's CPU, memory or generic resources.

    A task is checked against its service's current constraints, not those that it was created with. If resources are
    short, the oldest tasks stay."""
    cpus = node.description.resources.nano_cpus
    memory = node.description.resources.memory
    named, counted = _generic_of(node)
    leave: list[Task] = []
    for task in sorted(tasks, key=lambda t: (t.meta.created_at, t.id)):
        if not holds_resources(task):
            continue
        want = task.spec.resources.reservations
        fits = want.nano_cpus <= cpus and want.memory <= memory
        fits = fits and _has_generic(task.assigned_generic, named, counted)
        if wanted(task) and not (
            fits and _meets_constraints(view, node, task, now) and _has_volumes(view, node, task)
        ):
            leave.append(task)
            continue
        cpus -= want.nano_cpus
        memory -= want.memory
        for resource in task.assigned_generic:
            if not resource.string_value:
                counted[resource.kind] -= resource.value
    return leave


def _has_volumes(view: View, node: Node, task: Task) -> bool:
    """Return whether this node has the data of all volumes that tie the task to a node, that is, whether it is their
    home node."""
    return all(node_id == node.id for _, node_id in Homes(view).of(task))


def _generic_of(node: Node) -> tuple[set[tuple[str, str]], Counter[str]]:
    named: set[tuple[str, str]] = set()
    counted: Counter[str] = Counter()
    for resource in node.description.resources.generic:
        if resource.string_value:
            named.add((resource.kind, resource.string_value))
        else:
            counted[resource.kind] += resource.value
    return named, counted


def _has_generic(
    assigned: Iterable[GenericResource], named: set[tuple[str, str]], counted: Counter[str]
) -> bool:
    return all(
        (r.kind, r.string_value) in named if r.string_value else r.value <= counted[r.kind] for r in assigned
    )


def _meets_constraints(view: View, node: Node, task: Task, now: float) -> bool:
    service = view.get(Service, task.service_id)
    if service is not None and is_global(service):
        return True  # global services check their own nodes
    placement = service.spec.task.placement if service is not None else task.spec.placement
    if node_matches(placement.constraints, node):
        return True
    # The update to the new constraints will move the task; until then its own constraints apply. A job's run finishes
    # under the constraints that it started with.
    return (
        service is not None
        and task.spec_version != service.spec_version
        and (is_job(service) or _rollout_pending(service, now) or _has_successor(view, service, task))
        and node_matches(task.spec.placement.constraints, node)
    )


def _rollout_pending(service: Service, now: float) -> bool:
    """Return whether a rolling update is replacing the service's tasks, or is about to.

    This shows why a task violates the service's placement constraints. During an update, the constraints may be new,
    and the update itself will replace the task. Without an update, the task's node must have changed, for example by
    losing a label.
    """
    if service.update_status is None:
        return service.meta.updated_at >= now
    return service.update_status.state in (*ACTIVE_UPDATE, *PAUSED_UPDATE)


def _has_successor(view: View, service: Service, task: Task) -> bool:
    """Return whether `task` already has a replacement: a task for the same replica, with the current service spec.

    The caller then does not evict `task`, even if it violates the service's new placement constraints. The old task
    keeps running while the replacement starts, and also if the replacement fails.
    """
    placement = service.spec.task.placement
    return any(
        other.spec.placement == placement and same_work(other, service.spec)
        for other in view.tasks_of_slot(task)
    )
