"""Gentle rebalancing: moves healthy tasks, a few at a time, to nodes that have joined or returned.

It is off unless the service or the cluster sets `rebalance: gentle`. A service is rebalanced only while all its tasks
run and no update is in progress. The task to move is the one that scaling down would remove first. The target node must
have room for it, and must run at least two fewer of the service's tasks than the current node.

A move is start-first: a second task is started for the same replica (marked with `rollout="moving"`), and the old task
is stopped once the new one runs (see `slots.settle`). If each replica has its own volumes, these are copied to the
target node while the task runs, and the task is then restarted there (see `volumes.moves`).

After a planned reboot, the stateless services that the node ran are rebalanced whatever their setting.

Each run of this reconciler considers the whole cluster.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves.moves import with_new_move
from manager.data.volumes.users import eligible_targets, volumes_moving_with
from manager.scheduler.filters import reason_against, request_of, same_for_placement
from manager.scheduler.place import branches_of, removal_order
from manager.scheduler.usage import Usage
from manager.tasks.slots import ServiceContext, Slot, create, group, release
from pyswarm.objects import Cluster, Node, Service, Task, TaskState, Volume
from pyswarm.rules.tasks import startup
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.states import running, updating

KEY: Key = ("cluster", "rebalance")
MOVES_PER_SERVICE = 1
MOVES_PER_CLUSTER = 2
QUIET_PERIOD = 10.0
"""Seconds since the last change of a node's state before any task is moved."""
MOVE_TIMEOUT = 300.0
"""Seconds after which an unfinished move is cancelled."""


class Rebalancer:
    """Moves tasks to the nodes on which the scheduler would place them now."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after, obj = change.before, change.after, change.obj
        if isinstance(obj, Node):
            return (KEY,) if not same_for_placement(change) and (obj.reboot or _any_gentle(view)) else ()
        if isinstance(obj, Service):
            changed = not (isinstance(before, Service) and isinstance(after, Service)) or (
                before.spec != after.spec or before.update_status != after.update_status
            )
            return (KEY,) if changed and after is not None and is_gentle(view, obj) else ()
        if isinstance(obj, Task) and obj.rollout == "moving":
            return (KEY,)
        if isinstance(before, Cluster) and isinstance(after, Cluster):
            return (KEY,) if before.spec.rebalance != after.spec.rebalance else ()
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return (KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        services = _list_services(view)
        contexts = [_Balance(ServiceContext(view, service, now)) for service in services]
        quiet_at = max((n.status.since for n in view.nodes()), default=0.0) + QUIET_PERIOD
        for balance in contexts:
            balance.cancel_late_moves()
        moves_left = MOVES_PER_CLUSTER - sum(balance.moves_in_progress for balance in contexts)
        if services and quiet_at > now:
            plan.wake_at(KEY, quiet_at)
            moves_left = 0
        for balance in contexts:
            if moves_left > 0 and balance.moves_in_progress < MOVES_PER_SERVICE and balance.move_one():
                moves_left -= 1
        for balance in contexts:
            balance.context.write_to(plan)
            for volume in balance.leaving:
                plan.put(volume)
            if balance.unsettled:
                plan.wake_at(KEY, now + QUIET_PERIOD)
        return plan


def is_gentle(view: View, service: Service) -> bool:
    """Return whether the service's healthy tasks may be moved to other nodes to even out the load (`rebalance:
    gentle`)."""
    return (service.spec.rebalance or view.settings.rebalance) == "gentle" and _spreads(service)


def has_moves_left(view: View, service: Service, now: float) -> bool:
    """Return whether replicas of the service are moving back after a reboot, or are about to."""
    if not _spreads_after_reboot(service):
        return False
    trial = _Balance(ServiceContext(view, service, now))
    return bool(trial.moves_in_progress) or trial.move_one()


def _list_services(view: View) -> list[Service]:
    """Return the services to rebalance now."""
    displaced: set[str] = set()
    for node in view.nodes():
        if node.reboot and node.reboot.phase == "spreading":
            displaced.update(node.reboot.awaited)
    services = (
        service
        for service in view.services()
        if is_gentle(view, service) or (service.id in displaced and _spreads_after_reboot(service))
    )
    return sorted(services, key=lambda service: service.id)


def _spreads_after_reboot(service: Service) -> bool:
    return _spreads(service) and not service.spec.volumes_per_slot  # a reboot moves no data


def _spreads(service: Service) -> bool:
    return (
        service.spec.mode.kind == "replicated"
        and not service.pending_delete
        and service.spec.task.placement.strategy in ("", "spread")
    )


def _any_gentle(view: View) -> bool:
    return any(is_gentle(view, service) for service in view.services())


class _Balance:
    """The rebalancing state of one service."""

    def __init__(self, context: ServiceContext) -> None:
        self.context = context
        tasks = context.view.tasks_of_service(context.service.id)
        self.slots = [slot for slot in group(tasks).values() if slot.tasks]
        self.moves = [
            (slot, task)
            for slot in self.slots
            if len(slot.live) > 1
            for task in slot.live
            if task.rollout == "moving" and not running(task)
        ]
        self._volume_moves = sum(
            any(volume.move is not None for volume in volumes_moving_with(context.view, slot.live[0]))
            for slot in self.slots
            if slot.live and context.service.spec.volumes_per_slot
        )
        """The number of slots whose volumes are being moved."""
        self.leaving: Sequence[Volume] = ()
        """The volumes whose move this plan starts."""
        self.unsettled = bool(self.moves_in_progress)
        """Whether the service should be checked again soon."""

    @property
    def moves_in_progress(self) -> int:
        """The number of slots that are moving to another node."""
        return len(self.moves) + self._volume_moves

    def cancel_late_moves(self) -> None:
        """Cancel moves that have taken too long, so that they do not block other moves. A task that is starting with
        data is left to finish."""
        late = [
            (s, t)
            for s, t in self.moves
            if max(t.meta.created_at, waits_end([t])) + MOVE_TIMEOUT <= self.context.now
            and not startup.blocks_rollback(t)
        ]
        for slot, task in late:
            self.context.set_desired_state(slot, task, TaskState.SHUTDOWN)
        self.moves = [move for move in self.moves if move not in late]

    def move_one(self) -> bool:
        """Start moving one of the service's tasks to another node, to spread the service more evenly.

        Returns False if no move would help, or if the service is being updated. It also returns False unless every
        replica has exactly one active task, and that task is running.
        """
        if updating(self.context.service):
            return False
        if any(len(slot.live) != 1 or not running(slot.live[0]) for slot in self.slots):
            self.unsettled = bool(self.slots)
            return False
        found = self._best_move()
        if found is None:
            return False
        slot, node = found
        self.unsettled = True
        if self.context.service.spec.volumes_per_slot:
            volumes = volumes_moving_with(self.context.view, slot.live[0])
            self.leaving = [with_new_move(each, node.id, volumes[0].id, self.context.now) for each in volumes]
            return True
        self.context.put(slot, replace(create(self.context, slot, "moving"), node_id=node.id))
        release(self.context, slot)
        return True

    def _best_move(self) -> tuple[Slot, Node] | None:
        """Return the slot (replica) whose task should move and the node to move it to, or None if no move helps. The
        new task is created with that node already set, so the scheduler only checks that it fits there."""
        view, service = self.context.view, self.context.service
        tasks = [slot.live[0] for slot in self.slots]
        by_task = {slot.live[0].id: slot for slot in self.slots}
        spread = _Spread(view, service, tasks)
        nodes = sorted(
            (node for node in view.nodes() if takes_new_tasks(node, service)),
            key=lambda node: (spread.loads(node), node.id),
        )
        for task in removal_order(view, service, tasks):
            source = view.get(Node, task.node_id)
            for node in nodes if source is not None else ():
                if not spread.helps(source, node):
                    continue
                if _fits(view, task, node):
                    return by_task[task.id], node
                self.unsettled = True  # no event signals that capacity has become free
        return None


class _Spread:
    """Counts a service's tasks per node, and per group of nodes with the same label values for its `spread` placement
    preferences (a branch)."""

    def __init__(self, view: View, service: Service, tasks: Sequence[Task]) -> None:
        self._preferences = [p.spread_descriptor for p in service.spec.task.placement.preferences]
        self._branch_counts: Counter[tuple[str, ...]] = Counter()
        self._on_node: Counter[str] = Counter()
        for task in tasks:
            node = view.get(Node, task.node_id)
            if node is not None:
                self._on_node[node.id] += 1
                for branch in self._branches(node):
                    self._branch_counts[branch] += 1

    def _branches(self, node: Node) -> list[tuple[str, ...]]:
        """Return the groups that the node belongs to under the `spread` placement preferences, from widest to
        narrowest. With preferences for zone and rack, these are (zone,) and (zone, rack)."""
        values = branches_of(node, self._preferences)
        return [values[: depth + 1] for depth in range(len(values))]

    def loads(self, node: Node) -> tuple[int, ...]:
        return (*(self._branch_counts[branch] for branch in self._branches(node)), self._on_node[node.id])

    def helps(self, source: Node | None, target: Node) -> bool:
        """Return whether moving one task from `source` to `target` spreads the service more evenly.

        It does if the source has at least two more of the service's tasks than the target. With `spread` placement
        preferences, tasks are counted at the first level at which the two nodes differ. For example, for nodes in
        different zones, the totals of the two zones are compared.
        """
        if source is None or source.id == target.id:
            return False
        for source_branch, other in zip(self._branches(source), self._branches(target), strict=True):
            if source_branch != other:
                return self._branch_counts[source_branch] - self._branch_counts[other] >= 2
        return self._on_node[source.id] - self._on_node[target.id] >= 2


def _fits(view: View, task: Task, node: Node) -> bool:
    """Return whether `task` could move to `node` now, under the scheduler's rules.

    If the task's replica has volumes of its own, they must be able to move to that node too.
    """
    if task.slot_volumes and view.node(task.node_id) is not None:
        volumes = volumes_moving_with(view, task)
        free = volumes and not any(volume.move is not None or volume.trouble for volume in volumes)
        return bool(free) and any(each.id == node.id for each in eligible_targets(view, volumes))
    request = request_of(replace(task, node_id=""), view)
    return not reason_against(request, node, Usage.of(view.tasks_of_node(node.id)))
