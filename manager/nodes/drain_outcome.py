"""Records in `Node.drain` whether the replicas that leave a drained node serve in their new places.

This reconciler only observes; `drain` and `volumes.moves` move the replicas. A replica leaves the record once its
replacement has taken over. The others are assessed for as long as the node is drained, so a repair clears a failure."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.services.rollouts.replacement import patience
from pyswarm.objects import DrainedReplica, DrainedState, Node, NodeDrain, Reason, Service, Task, TaskState
from pyswarm.rules.services.convergence.progress import monitor
from pyswarm.rules.services.convergence.replacements import has_taken_over, moves_with_drain, serves, worked
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.pending_reasons import pending_reason
from pyswarm.rules.tasks.states import (
    age_order,
    awaits_data,
    by_slot,
    fits_nowhere,
    holds_resources,
    in_preflight,
    live,
    running_since,
)
from pyswarm.status.reasons import task_error


class DrainRecorder:
    """Runs after the services' reconciler, which creates the replacements, and before the reaper forgets old tasks."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        match change.obj:
            case Node() as changed:
                return _keys_of([changed])
            case Service() as service:
                return _keys_of(view.nodes_draining(service.id))
            case Task() as task:
                return _keys_of([view.node(task.node_id), *view.nodes_draining(task.service_id)])
            case _:
                return ()

    def everything(self, view: View) -> Iterable[Key]:
        return _keys_of(view.nodes())

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for node in filter(None, (view.node(node_id) for _, node_id in keys)):
            drain = _follow(plan, view, node, now) if node.spec.availability == "drain" else None
            if drain != node.drain:
                plan.put(replace(node, drain=drain))
        return plan


def _keys_of(nodes: Iterable[Node | None]) -> list[Key]:
    """Return the keys of the nodes that have or need a record."""
    return [("node", node.id) for node in nodes if node and (node.drain or node.spec.availability == "drain")]


def _follow(plan: Plan, view: View, node: Node, now: float) -> NodeDrain:
    drain = node.drain or NodeDrain(since=now)
    followed = {(replica.service_id, replica.slot): replica for replica in drain.replicas}
    for service, old in _list_departures(view, node, now):
        new = DrainedReplica(service_id=service.id, service_name=service.spec.name, slot=old.slot)
        replica = followed.get((service.id, old.slot), new)
        followed[service.id, old.slot] = replace(replica, worked=worked(old, service))
    replicas: list[DrainedReplica] = []
    has_replacements = drain.has_replacements
    for replica in sorted(followed.values(), key=lambda replica: (replica.service_name, replica.slot)):
        service = view.get(Service, replica.service_id)
        if service is None or not moves_with_drain(service):
            continue
        tasks = _keep_in_order(view.tasks_in_slot(f"{service.id}/{replica.slot}"))
        old_tasks = [task for task in tasks if task.node_id == node.id and holds_resources(task)]
        successors = [task for task in tasks if _is_successor(task, node, drain)]
        has_replacements = has_replacements or bool(successors)
        if not successors:
            if old_tasks:
                replicas.append(replace(replica, state="leaving", reason=None, stalled_since=0.0))
        elif not any(has_taken_over(task, service, now) for task in successors):
            replicas.append(_assess(replica, service, old_tasks, successors, now))
            for moment in _list_turning_points(replicas[-1], service, old_tasks, successors):
                if moment > now:
                    plan.wake_at(("node", node.id), moment)
    return replace(drain, replicas=_block_dependents(replicas), has_replacements=has_replacements)


def _list_departures(view: View, node: Node, now: float) -> Iterable[tuple[Service, Task]]:
    """Yield the last task on the node of each replica that has to be followed."""
    for on_node in by_slot(_keep_in_order(view.tasks_of_node(node.id))):
        old = on_node[-1]
        service = view.get(Service, old.service_id)
        if service is None or not moves_with_drain(service):
            continue
        if holds_resources(old):
            yield service, old
        elif node.drain is None:  # the replica may have left before the record began
            later = (task for task in view.tasks_of_slot(old) if age_order(task) > age_order(old))
            if not any(has_taken_over(task, service, now) for task in later):
                yield service, old


def _keep_in_order(tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks that are not being removed, oldest first."""
    return sorted((task for task in tasks if task.desired_state < TaskState.REMOVE), key=age_order)


def _is_successor(task: Task, node: Node, drain: NodeDrain) -> bool:
    return task.node_id != node.id and not task.held and (live(task) or task.meta.created_at >= drain.since)


def _assess(
    replica: DrainedReplica,
    service: Service,
    old_tasks: Sequence[Task],
    successors: Sequence[Task],
    now: float,
) -> DrainedReplica:
    newest = successors[-1]
    awaits_stop = newest.desired_state == TaskState.READY and waits_end(old_tasks) > now
    # A copy has no time limit, and a configured wait has its own.
    is_excused = awaits_stop or awaits_data(newest) or waits_end(successors) > now
    stalled_since = 0.0 if is_excused else replica.stalled_since or now
    is_overdue = not is_excused and now >= stalled_since + patience(service)
    # While the old task is live, the drain tries again after a failure.
    has_ended = not live(newest) and not any(map(live, old_tasks))
    state: DrainedState
    if not replica.worked:
        state = "was_broken"
    elif fits_nowhere(newest) and not in_preflight(newest):
        state, stalled_since = "blocked", 0.0
    elif has_ended or (is_overdue and not serves(newest)):
        state = "failed"
    else:
        state = "leaving" if awaits_stop else "starting"
    return replace(
        replica,
        state=state,
        reason=_find_cause(successors),
        stalled_since=stalled_since,
        awaits_dependency=bool(newest.waiting_for),
    )


def _find_cause(successors: Sequence[Task]) -> Reason | None:
    newest = successors[-1]
    if serves(newest):
        return None
    errors = [error for task in successors if (error := task_error(task.status))]
    # At this moment the reason has neither a countdown nor an elapsed time, which would be outdated once stored.
    return errors[-1] if errors else pending_reason(newest, max(newest.status.timestamp, newest.not_before))


def _list_turning_points(
    replica: DrainedReplica, service: Service, old_tasks: Sequence[Task], successors: Sequence[Task]
) -> list[float]:
    """Return the times at which the replica's state can change although none of its tasks does."""
    proven_at = [running_since(task) + monitor(service) for task in successors if serves(task)]
    deadlines = [replica.stalled_since + patience(service)] if replica.stalled_since else []
    return [*proven_at, *deadlines, waits_end(old_tasks), waits_end(successors)]


def _block_dependents(replicas: Sequence[DrainedReplica]) -> tuple[DrainedReplica, ...]:
    """Give up on the replicas that wait for a dependency, once another has been given up and nothing else starts."""
    starting = [replica for replica in replicas if replica.state == "starting"]
    has_given_up = any(not replica.is_moving for replica in replicas)
    if not has_given_up or not all(replica.awaits_dependency for replica in starting):
        return tuple(replicas)
    return tuple(
        replace(replica, state="blocked") if replica.state == "starting" else replica for replica in replicas
    )
