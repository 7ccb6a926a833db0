"""The reconciler for services. It delegates to each service's mode: replicated, global or job.

A work key (`manager.core.state.Key`) is either a whole service, `("service", id)`, or one slot (replica),
`("slot", slot_key)`. Outside of updates, a change to a task reconciles only that task's slot, so the cost does not grow
with the service's size."""

import math
from collections.abc import Collection, Iterable

from manager.core.state import Changed, Key, Plan, View
from manager.mounts import replica_volumes
from manager.scheduler.filters import same_for_placement
from manager.scheduler.usage import Usage
from manager.services.modes import global_, jobs, replicated
from manager.tasks import pre_start
from manager.tasks.depends import dependent_ids
from manager.tasks.records import node_lost
from manager.tasks.slots import ServiceContext, Slot, group, settle
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, Node, Service, Task, TaskState, Volume
from pyswarm.rules.tasks import startup
from pyswarm.rules.tasks.states import (
    fits_nowhere,
    held_up,
    holds_resources,
    is_global,
    is_job,
    slot_key,
    updating,
    wanted,
)
from pyswarm.rules.tasks.up_to_date import up_to_date


class ServiceOrchestrator:
    """Reconciles replicated services, global services and jobs, including restarts, updates and dependencies."""

    def __init__(self) -> None:
        self._leading_since = math.inf

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Task):
            return _keys_of_task(change, view, obj)
        if isinstance(obj, Service):
            return _keys_of_service(change, view, obj)
        if isinstance(obj, Node):
            return _keys_of_node(change, view, obj)
        if isinstance(obj, Cluster) and len({c.restoring for c in change.of(Cluster) if c}) > 1:
            return [("service", service.id) for service in view.services() if service.spec.cron is not None]
        if isinstance(obj, Volume):
            before, after = change.of(Volume)
            paused = [("service", id) for id in sorted(_paused_by(before) ^ _paused_by(after))]
            if _scrubs_of(before) != _scrubs_of(after):
                paused += [("service", service.id) for service in view.stack(stack_of(obj)).members(Service)]
            same_home = before is not None and after is not None and before.node_id == after.node_id
            if same_home:
                return paused
            return [*paused, *_inheriting_slots(view, [obj]), *_slots_left_by_failover(view, obj)]
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, usages = Plan(), dict[str, Usage]()
        self._leading_since = min(self._leading_since, now)
        whole_services = {_whole_service_id(view, kind, key) for kind, key in keys} - {""}
        for id in sorted(whole_services):
            service = view.get(Service, id)
            if service is None or service.pending_delete:
                continue
            if len(plan.puts) >= replicated.MAX_NEW_TASKS and _needs_tasks(view, service):
                plan.wake_at(("service", id), now)
            else:
                _reconcile(ServiceContext(view, service, now, usages, self._leading_since)).write_to(plan)
        for kind, key in keys:
            service_id = key.partition("/")[0]
            if kind == "slot" and service_id not in whole_services:
                _reconcile_slot(view, service_id, key, plan, now)
        return plan


def _whole_service_id(view: View, kind: str, key: str) -> str:
    """Return the id of the service if this work key requires reconciling the whole service, or "" if it concerns only
    one slot (replica). The slots of a job depend on each other, and so do those that share `pre_start` hooks."""
    if kind == "service":
        return key
    service = view.get(Service, key.partition("/")[0])
    if service is None:
        return ""
    return service.id if is_job(service) or pre_start.has_shared_hooks(service.spec.task) else ""


def _needs_tasks(view: View, service: Service) -> bool:
    return sum(up_to_date(service, task) for task in view.tasks_of_service(service.id)) < service.replicas


def _reconcile(context: ServiceContext) -> ServiceContext:
    service = context.service
    if is_job(service):
        jobs.reconcile(context)
    elif is_global(service):
        global_.reconcile(context)
    else:
        replicated.reconcile(context)
    return context


def _reconcile_slot(view: View, service_id: str, key: str, plan: Plan, now: float) -> None:
    service = view.get(Service, service_id)
    if service is None or service.pending_delete:
        return
    slot = group(view.tasks_in_slot(key)).get(key)
    context = ServiceContext(view, service, now)
    if is_global(service):
        node_id = key.partition("/@")[2]
        global_.reconcile_node(context, slot or Slot(key, 0, node_id))
    elif slot is not None:
        settle(context, slot)
    if slot is not None and not updating(service):
        relevant = slot.live or slot.tasks[-1:]
        if any(not context.clean(task) for task in relevant):
            # An update skipped this slot, for example while its node was down
            context.wake_at(context.service_key, now)
    context.write_to(plan)


# -------------------------------------------------------------------------------------- keys to reconcile


def _keys_of_service(change: Changed, view: View, service: Service) -> list[Key]:
    before, after = change.of(Service)
    if before is not None and after is not None and _same_for_planning(before, after):
        return []
    keys: list[Key] = [] if after is None else [("service", service.id)]
    keys += _dependents(view, service)
    if before is None or after is None or before.spec.depends_on != after.spec.depends_on:
        keys += [("service", id) for id in dependent_ids(view, service)]  # for `Task.dependencies`
    return keys


def _paused_by(volume: Volume | None) -> set[str]:
    return set(volume.replacement.held_services if volume and volume.replacement else ())


def _scrubs_of(volume: Volume | None) -> object:
    return (volume.scrub, volume.replacement and volume.replacement.scrub) if volume else (None, None)


def _slots_left_by_failover(view: View, volume: Volume) -> list[Key]:
    tasks = view.tasks_of_node(volume.failed_over_from) if volume.started_from else ()
    return [("slot", slot_key(task)) for task in tasks if task.evicted]


def _same_for_planning(one: Service, other: Service) -> bool:
    return (one.spec is other.spec or one.spec == other.spec) and (
        one.spec_version == other.spec_version
        and one.outgoing_routes == other.outgoing_routes
        and one.update_status == other.update_status
        and one.in_canary == other.in_canary
        and one.job_status == other.job_status
        and one.replicas == other.replicas
        and one.held_until == other.held_until
        and one.pending_delete == other.pending_delete
        # A database that is found during an update ends the sharing of its volume.
        and (one.contents == other.contents or not updating(other))
    )


def _dependents(view: View, service: Service) -> list[Key]:
    sharers = filter(None, map(view.service_named, service.spec.task.container.shared_with))
    return [("service", other.id) for other in (*view.services_depending_on(service.spec.name), *sharers)]


def _successors(view: View, removed_id: str) -> list[Key]:
    return [("service", service.id) for service in view.services() if removed_id in service.replaces]


def _keys_of_task(change: Changed, view: View, task: Task) -> list[Key]:
    before, after = change.of(Task)
    service = view.get(Service, task.service_id)
    if service is None or service.pending_delete:
        ended = before is not None and holds_resources(before) and not (after and holds_resources(after))
        is_awaited = task.spec.container.mounts or ONE_OFF_LABEL in task.service_labels
        return _successors(view, task.service_id) if ended and is_awaited else []
    is_rolling = updating(service) or view.has_leaving_tasks(service.id)
    if before is not None and after is not None and not _moved(before, after):
        if not _became_unschedulable(before, after):
            return []
        return [*_dependents(view, service), *([("service", service.id)] if is_rolling else [])]
    keys = _dependents(view, service)
    # A task was deleted without having been marked for removal, and left its slot empty.
    slot_emptied = after is None and task.desired_state != TaskState.REMOVE and not view.tasks_of_slot(task)
    if is_rolling or held_up(service) or is_job(service) or slot_emptied:
        keys.append(("service", service.id))
    elif before is not None:
        keys.append(("slot", slot_key(task)))
    return keys


def _moved(before: Task, after: Task) -> bool:
    return (
        before.status.state != after.status.state
        or before.desired_state != after.desired_state
        or before.leaving_since != after.leaving_since
        or before.trial != after.trial
        or startup.find_mistake(before) != startup.find_mistake(after)
        or before.status.health != after.status.health
        or before.status.preflight != after.status.preflight
        or before.status.written_volumes != after.status.written_volumes
        or bool(before.status.started_at) != bool(after.status.started_at)
    )


def _became_unschedulable(before: Task, after: Task) -> bool:
    """Return whether this task change records that the scheduler found no node for the task."""
    return fits_nowhere(after) and not fits_nowhere(before)


def _keys_of_node(change: Changed, view: View, node: Node) -> list[Key]:
    if same_for_placement(change):
        return []
    keys: list[Key] = []
    for service in view.services():
        if any(view.get(Service, id) for id in service.replaces):
            keys.append(("service", service.id))
        elif is_job(service):
            if is_global(service):
                keys.append(("service", service.id))
        elif is_global(service):
            keys.append(("slot", Slot.empty(service, node_id=node.id).key))
    if view.is_ready(node.id):
        keys += _inheriting_slots(view, (volume for volume in view.volumes() if volume.node_id == node.id))
    return keys + _no_longer_waited_for(view, node)


def _inheriting_slots(view: View, volumes: Iterable[Volume]) -> list[Key]:
    """Return the slots (replicas) that may inherit these volumes. A task that lacks them may have to be replaced."""
    replicas = filter(None, (replica_volumes.recorded_replica(view, volume) for volume in volumes))
    return [("slot", Slot.empty(service, slot, node_id).key) for service, slot, node_id in replicas]


def _no_longer_waited_for(view: View, node: Node) -> list[Key]:
    """Return the slots (replicas) to reconcile because `node` is down or removed; [] if it is neither.

    These are the slots with a task that is still stopping on the node. The node will never report that such a task has
    stopped, so the task's replacement must no longer wait for that report.
    """
    if not node_lost(view, node.id):
        return []
    return [
        ("slot", slot_key(task))
        for task in view.tasks_of_node(node.id)
        if task.service_id and not wanted(task) and holds_resources(task)
    ]
