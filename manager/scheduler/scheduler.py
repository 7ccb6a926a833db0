"""Assigns PENDING tasks to nodes, or records why no node is suitable.

Tasks are placed in groups of one service and spec version, so that the filters run once per group. If an update has
stopped an old task to make room for its replacement, that replacement is placed first.

The reconciler has three kinds of work key (`manager.core.state.Key`):

- `("service", id)`: place the service's pending tasks.
- `("node", id)`: the node has joined, changed or freed resources, so check whether a pending task now fits on it.
- `("taken", id)`: a task has taken resources on this node, so the reasons shown for pending tasks may need updating."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.mounts import one_offs
from manager.mounts.volume_affinity import Homes, waiting_for_volume
from manager.scheduler.closed_tasks import find_escape
from manager.scheduler.filters import (
    Request,
    Static,
    claim_generic,
    reason_against,
    request_of,
    same_for_placement,
    static_reason,
)
from manager.scheduler.place import Placer, spread_descriptors
from manager.scheduler.usage import Usage, is_waiting
from manager.scheduler.volume_group import VolumeGroups
from pyswarm.objects import Cluster, Node, Reason, Service, Task, TaskState, Volume
from pyswarm.rules.tasks.node_paths import only_node, recorded_nodes
from pyswarm.rules.tasks.states import holds_resources, lost, running, wanted
from pyswarm.rules.volumes.generations import outdated_replicas
from pyswarm.status.codes import Code
from pyswarm.status.reasons import no_suitable_node, reason, same, task_error, with_error

ASSIGNED_MESSAGE = "scheduler assigned task to node"
CONFIRMED_MESSAGE = "scheduler confirmed task can run on preassigned node"

REASON_REFRESH = 5.0
"""The least number of seconds between two updates of a waiting task's reason. Otherwise every change of a node would
rewrite all waiting tasks."""

NAMESPACE_OWNER_CHECK = 1.0
"""Seconds between checks on whether a service whose namespaces other tasks join is running yet."""

_MAX_STATICS = 256
_UNRESTORED = reason(Code.WAITING_FOR_CLUSTER_RESTORE)


class Scheduler:
    """The reconciler that assigns pending tasks to nodes. Its caches are derived from the cluster state (see
    `Usage`)."""

    def __init__(self) -> None:
        self.usage = Usage()
        self._view: View | None = None
        self._homes: Homes
        """The volumes' home nodes, including those that the current plan has assigned."""
        self._statics: dict[Static, tuple[dict[str, None], Counter[Reason]]] = {}

    # -------------------------------------------------------------------------------------- keys to reconcile

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Task):
            return self._keys_of_task(change)
        if isinstance(obj, Node):
            return self._keys_of_node(change, obj)
        if isinstance(change.before, Service) and change.before.path_nodes:  # they may no longer tie it
            return [("service", obj.id)]
        if isinstance(obj, Volume | Cluster):
            return [("service", id) for id in self._waiting(view)]
        return ()

    def _keys_of_task(self, change: Changed) -> list[Key]:
        before, after = change.of(Task)
        self.usage.note(change.obj.id)
        keys: list[Key] = []
        if (after is not None and is_waiting(after) and not _was_already_waiting(before, after)) or (
            before and after and before.closure != after.closure and is_waiting(after)
        ):
            keys.append(("service", after.service_id))
        if before is not None and _occupancy(before) > _occupancy(after):
            keys.append(("node", before.node_id))
        elif after is not None and _occupancy(before) < _occupancy(after):
            keys.append(("taken", after.node_id))
        return keys

    def _keys_of_node(self, change: Changed, obj: Node) -> list[Key]:
        self.usage.note_node(obj.id, change.after is not None)
        if same_for_placement(change):
            had_removals = isinstance(change.before, Node) and change.before.removed_volumes
            return [("node", obj.id)] if had_removals else []
        self._statics.clear()
        return [("node", obj.id)]

    def everything(self, view: View) -> Iterable[Key]:
        self.usage.rebuild(view)
        self._statics.clear()
        return [("service", id) for id in self.usage.waiting_services()]

    def _waiting(self, view: View) -> list[str]:
        self.usage.sync(view)
        return self.usage.waiting_services()

    # --------------------------------------------------------------------------------------------- deciding

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        if self._view is not view:
            self._statics.clear()
            self._view = view
        self.usage.sync(view)
        self._homes = Homes(view)
        plan = Plan()
        services = {id: None for kind, id in keys if kind == "service"}
        nodes = [node for kind, id in keys if kind == "node" and (node := view.get(Node, id)) is not None]
        if any(kind in ("node", "taken") for kind, _ in keys):
            self._add_services_that_fit(view, nodes, services, plan, now)
        waiting = {id: self._waiting_tasks(view, id) for id in services}
        for id in view.cluster.unrestored_services if view.cluster else ():
            for task in waiting.pop(id, ()):
                self._wait(task, _UNRESTORED, ("service", id), plan, now)
        for id, tasks in waiting.items():
            waiting[id] = [task for task in tasks if not self._wait_for_disks(task, plan, now)]
            waiting[id] = [task for task in waiting[id] if not self._wait_for_opening(view, task, plan, now)]
        for tasks in waiting.values():
            for task in tasks:
                if task.node_id:
                    self._confirm(view, task, plan, now)
        groups: dict[tuple[bool, str, object], list[Task]] = {}
        for id, tasks in waiting.items():
            for task in tasks:
                if not task.node_id and not self._assign_to_preflight_node(view, task, plan, now):
                    groups.setdefault((not _has_freed_capacity(view, task), id, _group(task)), []).append(
                        task
                    )
        for (_, id, _), group in sorted(groups.items(), key=lambda item: item[0][0]):
            self._place_group(view, ("service", id), group, plan, now)
        return plan

    def _wait_for_disks(self, task: Task, plan: Plan, now: float) -> bool:
        if name := self._homes.unchecked(task):
            why = reason(Code.WAITING_FOR_VOLUME_CHECK, volume=name)
        elif name := self._homes.awaited_removal(task):
            why = reason(Code.WAITING_FOR_VOLUME_REMOVAL, volume=name)
        else:
            return False
        key = ("service", task.service_id)
        self._wait(task, why, key, plan, now)
        plan.wake_at(key, now + REASON_REFRESH)  # a node that goes down ends it too
        return True

    def _waiting_tasks(self, view: View, service_id: str) -> list[Task]:
        if (service := view.get(Service, service_id)) and service.pending_delete:
            return []  # while it waits for its dependents, its volumes may be gone already
        tasks = [view.get(Task, id) for id in self.usage.waiting_tasks(service_id)]
        return sorted((task for task in tasks if task is not None), key=lambda task: (task.slot, task.id))

    def _add_services_that_fit(
        self, view: View, nodes: list[Node], services: dict[str, None], plan: Plan, now: float
    ) -> None:
        """Add to `services` the ids of the services with a pending task that now fits on one of `nodes`. The other
        pending services still fit nowhere, but their "no suitable node" message may be outdated, so a timer is set to
        refresh it (see `REASON_REFRESH`)."""
        for id in self.usage.waiting_services():
            if id in services:
                continue
            samples = self._samples(view, id)
            if any(self._fits_one(view, task, nodes) for task in samples):
                services[id] = None
            else:
                due = min(task.status.timestamp for task in samples) + REASON_REFRESH
                plan.wake_at(("service", id), max(due, now))

    def _samples(self, view: View, service_id: str) -> list[Task]:
        """Return one pending task for each distinct set of placement requirements among the service's pending tasks."""
        service = view.get(Service, service_id)
        each = service is not None and service.spec.volumes_per_slot
        ids = (self.usage.waiting_tasks if each else self.usage.waiting_samples)(service_id)
        return [task for id in ids if (task := view.get(Task, id)) is not None]

    def _fits_one(self, view: View, task: Task, nodes: Iterable[Node]) -> bool:
        request = request_of(task, view)
        return any(
            not reason_against(request, node, self.usage)
            for node in nodes
            if not task.node_id or task.node_id == node.id
        )

    def _confirm(self, view: View, task: Task, plan: Plan, now: float) -> None:
        node = view.get(Node, task.node_id)
        request = request_of(task, view, self._homes)
        if refusal := self._refusal(request, node):
            why = self._homes.awaited_operation(task) or no_suitable_node({refusal: 1})
            self._wait(task, why, ("service", task.service_id), plan, now)
        elif node is not None:
            self._assign(view, task, node, request, CONFIRMED_MESSAGE, plan, now)

    def _assign_to_preflight_node(self, view: View, task: Task, plan: Plan, now: float) -> bool:
        """Try to assign an update's new task to the node that has already checked that the task could start (its
        preflight check). That node has pulled the task's image. Returns False if there is no such node, or the task
        does not fit on it."""
        slot_tasks = view.tasks_of_slot(task) if task.rollout else ()
        node = next((view.node(old.node_id) for old in slot_tasks if old.preflight_for == task.id), None)
        if node is None:
            return False
        request = request_of(task, view, self._homes)
        if self._refusal(request, node):
            return False
        self._assign(view, task, node, request, ASSIGNED_MESSAGE, plan, now)
        return True

    def _prefer_nodes_with_image(
        self, view: View, task: Task, request: Request, nodes: Mapping[str, None]
    ) -> Mapping[str, None]:
        """Narrow `nodes` to those that can start a one-off command without a download, if there are any."""
        suitable = [
            node_id
            for node_id in sorted(one_offs.nodes_with_image(view, task))
            if node_id in nodes and not self._refusal(request, view.node(node_id))
        ]
        return dict.fromkeys(suitable) or nodes

    def _refusal(self, request: Request, node: Node | None) -> Reason | None:
        return reason(Code.NODE_GONE) if node is None else reason_against(request, node, self.usage)

    def _place_group(
        self,
        view: View,
        key: Key,
        tasks: list[Task],
        plan: Plan,
        now: float,
        *,
        leave_volumes: bool = False,
    ) -> None:
        first = tasks[0]
        request = request_of(first, view, self._homes)
        eligible, refused = self._static(view, request.static)
        if leave_volumes:
            volumes = [volume for name, _ in request.volumes if (volume := self._homes.record(name))]
            request = replace(request, volumes=())
            eligible = self._new_homes(view, request, volumes, eligible)
        groups = VolumeGroups(view, self._homes, self.usage)
        preferred = groups.preferred_nodes(request, eligible)
        if len(tasks) == 1:  # several tasks may not all fit on those nodes
            preferred = self._prefer_nodes_with_image(view, first, request, preferred)
        placement = first.spec.placement
        placer = Placer(
            view,
            self.usage,
            request,
            preferred,
            preferences=spread_descriptors(placement),
            strategy=placement.strategy,
            replaced=_replaced(view, tasks),
            now=now,
        )
        for number, task in enumerate(tasks):
            node = placer.next()
            if node is None and self._may_leave_volumes(view, key, request, task, plan, now):
                self._place_group(view, key, tasks, plan, now, leave_volumes=True)
                return
            if node is None:
                why = self._explain(view, task, request, refused + placer.reasons)
                for waiting in tasks[number:]:
                    self._wait(waiting, why, key, plan, now)
                if request.namespace_owners:
                    plan.wake_at(key, now + NAMESPACE_OWNER_CHECK)
                return
            if self._assign(view, task, node, request, ASSIGNED_MESSAGE, plan, now) and tasks[number + 1 :]:
                # The volume now has a home node, which restricts where the remaining tasks can go
                self._place_group(view, key, tasks[number + 1 :], plan, now)
                return

    def _new_homes(
        self, view: View, request: Request, volumes: Sequence[Volume], eligible: Mapping[str, None]
    ) -> Mapping[str, None]:
        """Return the nodes for a task that leaves its volumes' home: that of their newest replica, if the task fits."""
        # A node with a replica of replaced data would serve that data unasked.
        outdated = {copy.node_id for volume in volumes for copy in outdated_replicas(volume)}
        nodes = {node_id: None for node_id in eligible if node_id not in outdated}
        for copy in sorted((copy for volume in volumes for copy in volume.copies), key=lambda copy: -copy.at):
            if copy.node_id in nodes and not self._refusal(request, view.node(copy.node_id)):
                return {copy.node_id: None}
        return nodes

    def _may_leave_volumes(
        self, view: View, key: Key, request: Request, task: Task, plan: Plan, now: float
    ) -> bool:
        """Return whether a task with per-slot volumes may start on another node without their data, because it has
        waited for their home node for the service's `volumes_move_after` time. If that time is not up yet, schedule
        another check. While a volume is being moved or restored, the task waits without a time limit.

        One of several replicas does not wait for anonymous volumes on a node that is down."""
        if not (task.slot_volumes or task.inherited_volumes) or not request.volumes or task.shared_mounts:
            return False
        if any((volume := self._homes.record(name)) and volume.move for name, _ in request.volumes):
            return False
        if any(view.is_expected_back(home) for _, home in request.volumes):
            return False
        service = view.get(Service, task.service_id)
        if service is None:
            return False
        if all(name in task.inherited_volumes.values() for name, _ in request.volumes):
            return service.replicas > 1 and all(lost(view.node(home)) for _, home in request.volumes)
        move_after = service.spec.volumes_move_after
        if move_after is None or not task.slot_volumes:
            return False
        # `failover` promises one writer, and a node that is cut off needs that long to stop the task.
        volumes = filter(None, (self._homes.record(name) for name, _ in request.volumes))
        until = task.meta.created_at + max([move_after, *(volume.spec.failover or 0.0 for volume in volumes)])
        if until > now:
            plan.wake_at(key, until)
        return until <= now

    def _static(self, view: View, static: Static) -> tuple[Mapping[str, None], Counter[Reason]]:
        """Return the nodes that pass the load-independent filters, and for the rejected nodes a count of each
        reason."""
        known = self._statics.get(static)
        if known is None:
            if len(self._statics) >= _MAX_STATICS:
                self._statics.clear()
            eligible: dict[str, None] = {}
            refused: Counter[Reason] = Counter()
            for node in view.nodes():
                if refusal := static_reason(static, node):
                    refused[refusal] += 1
                else:
                    eligible[node.id] = None
            known = self._statics[static] = (eligible, refused)
        return known

    def _explain(self, view: View, task: Task, request: Request, refusals: Mapping[Reason, int]) -> Reason:
        # The refusals may end with the operation, and a deploy must not give up before then.
        if operation := self._homes.awaited_operation(task):
            return operation
        for name, node_id in request.volumes:
            if refusal := self._refusal(request, view.get(Node, node_id)):
                return waiting_for_volume(view, name, node_id, refusal)
        service = view.get(Service, request.service_id)
        constraints = set(map(str, request.static.constraints))
        recorded = recorded_nodes(service.spec.labels if service else {})
        pinned = ((path, id) for path, ids in recorded.items() for id in ids if only_node(id) in constraints)
        for path, node_id in (*request.paths, *pinned):
            if refusal := self._refusal(request, view.node(node_id)):
                return reason(Code.WAITING_FOR_PATH_NODE, refusal, node=view.hostname(node_id), source=path)
        return no_suitable_node(refusals)

    def _assign(
        self, view: View, task: Task, node: Node, request: Request, message: str, plan: Plan, now: float
    ) -> bool:
        """Assign the task to the node. Returns whether that gave one of its volumes a home node."""
        generic = claim_generic(node, self.usage.load(node.id), request.generic) if request.generic else ()
        status = replace(
            task.status, state=TaskState.ASSIGNED, timestamp=now, message=message, err="", reason=None
        )
        assigned = replace(task, node_id=node.id, status=status, assigned_generic=generic)
        plan.put(assigned)
        settled = self._homes.settle(assigned)
        for volume in settled:
            plan.put(volume)
        self.usage.assume(assigned)
        return bool(settled)

    def _wait_for_opening(self, view: View, task: Task, plan: Plan, now: float) -> bool:
        if escape := find_escape(view, task):
            self._wait(task, escape, ("service", task.service_id), plan, now)
        return escape is not None

    def _wait(self, task: Task, why: Reason, key: Key, plan: Plan, now: float) -> None:
        if same(task_error(task.status), why):
            return
        due = task.status.timestamp + REASON_REFRESH
        if task.status.err and now < due and not same(task_error(task.status), _UNRESTORED):
            plan.wake_at(key, due)
            return
        plan.put(replace(task, status=with_error(replace(task.status, timestamp=now), why, now)))


def _group(task: Task) -> object:
    if not task.service_id or task.slot_volumes or task.inherited_volumes or task.shared_mounts:
        return task.id
    return (task.spec_version, task.endpoint)


def _replaced(view: View, tasks: Iterable[Task]) -> Counter[str]:
    """Count, by node id, the running tasks that these new tasks will replace in an update or a move."""
    successors = (task for task in tasks if task.rollout in ("replacing", "failed", "moving"))
    old = (each for task in successors for each in view.tasks_of_slot(task))
    return Counter(each.node_id for each in old if running(each) and wanted(each))


def _has_freed_capacity(view: View, task: Task) -> bool:
    """Return whether an update has stopped an old task to free the resources that this task needs."""
    return task.rollout == "replacing" and not any(running(t) and wanted(t) for t in view.tasks_of_slot(task))


def _occupancy(task: Task | None) -> int:
    """Rank how strongly a task occupies its node: 2 if it holds resources and should keep running, 1 if it holds
    resources but is stopping, and otherwise 0."""
    return 1 + wanted(task) if task is not None and holds_resources(task) else 0


def _was_already_waiting(before: Task | None, after: Task) -> bool:
    """Return whether the task was already pending before this change, and its node is unchanged. Such a change is
    typically the scheduler's own update of the pending reason, and needs no new placement attempt."""
    return before is not None and is_waiting(before) and before.node_id == after.node_id
