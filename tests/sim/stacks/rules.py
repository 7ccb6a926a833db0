"""The lifecycle rules of a Compose-style stack, as invariants over the commits and over what the containers do.

Like `tests.sim.invariants`, they are written from the manual. The rules of health checks that need no manager are
checked where the containers run, in `tests.sim.stacks.agent`."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace

from pyswarm.objects import Task, TaskState, Volume
from pyswarm.objects.volume_operations import Restore
from pyswarm.specs import STACK_LABEL
from tests.sim.invariants import (
    COMPOSE_STYLE_LABEL,
    OWNER_LABEL,
    World,
    anonymous_volume,
    live,
    lost,
    require,
    running,
    schedulable,
    show,
    slot_of,
    tasks_to_stop_first,
    wanted,
)

STACK = "shop"
DATA = "/data"
STEP = "seed"
"""The name of the service that has no restart policy."""
STOP_LIMIT = 20.0
"""Seconds for which a removal waits for a dependent: the default `stop_grace_period` plus 10."""
LEADERLESS = 25.0
"""Seconds by which the faults of the store and the leader may delay a timer."""

Replica = tuple[str, str]
"""A service's name, and a slot number or a global service's node id."""


def own_part(world: World) -> World:
    """Return the world without the services, tasks and volumes of other stacks."""
    return replace(
        world,
        services={id: s for id, s in world.services.items() if s.spec.labels.get(STACK_LABEL) == STACK},
        tasks={id: t for id, t in world.tasks.items() if t.service_labels.get(STACK_LABEL) == STACK},
        volumes={id: v for id, v in world.volumes.items() if v.spec.labels.get(STACK_LABEL) == STACK},
    )


def replica_of(task: Task) -> Replica:
    return task.service_name, str(task.slot or task.node_id)


def _owner(volume: Volume) -> Replica:
    labels = volume.spec.labels
    return labels.get(OWNER_LABEL, ""), labels.get("pyswarm.anonymous-volume.replica", "")


def _changed_tasks(before: World, after: World) -> Iterator[tuple[Task | None, Task]]:
    for id, task in after.tasks.items():
        if before.tasks.get(id) is not task and COMPOSE_STYLE_LABEL in task.service_labels:
            yield before.tasks.get(id), task


def _may_start(task: Task | None) -> bool:
    return (
        task is not None
        and task.desired_state >= TaskState.RUNNING
        and task.status.state >= TaskState.ASSIGNED
    )


class ReplicaData:
    """A replica's written anonymous volume is never replaced by an empty one, and an unwritten one ties it to no node.

    A write is *promised* once the managers can know of it: its node has reported the write or the end of the task, or
    the task has inherited the volume. A task that they allow to start after that must find it."""

    def __init__(self, world: Callable[[], World], exercised: set[str]) -> None:
        self._world, self._exercised = world, exercised
        self._disks: dict[tuple[str, str], set[str]] = defaultdict(set)
        """The ids of the tasks whose writes a volume has, by node and volume."""
        self._unreported: dict[str, Task] = {}
        self._written: set[Replica] = set()
        self._promised: dict[Replica, dict[str, set[str]]] = defaultdict(dict)
        """The writes by volume. Tasks that overlapped may each have written their own."""
        self._owed: dict[str, set[str]] = {}
        """The volumes with promised writes at the time when each task was allowed to start."""
        self._last: dict[Replica, Task] = {}

    def write(self, task: Task, node_id: str) -> None:
        name = anonymous_volume(task, DATA)
        self._disks[node_id, name].add(task.id)
        self._written.add(replica_of(task))
        if DATA not in task.inherited_volumes:
            self._unreported[task.id] = task
        elif any(v.spec.name == name and v.node_id == node_id for v in self._world().volumes.values()):
            self._promise(task)

    def is_written(self, task: Task, node_id: str) -> bool:
        return bool(self._disks[node_id, anonymous_volume(task, DATA)])

    def copied(self, name: str, source: str, target: str) -> None:
        self._disks[target, name] = set(self._disks[source, name])

    def _promise(self, task: Task) -> None:
        self._promised[replica_of(task)].setdefault(anonymous_volume(task, DATA), set()).add(task.id)

    def check_commit(self, before: World, after: World) -> None:
        changed = list(_changed_tasks(before, after))
        for _, task in changed:
            ended = TaskState.RUNNING < task.status.state < TaskState.REMOVE
            if task.id in self._unreported and (task.status.written_volumes or ended):
                self._promise(self._unreported.pop(task.id))
        recorded = {volume.spec.name for volume in after.volumes.values()}
        for id, task in list(self._unreported.items()):
            if (
                anonymous_volume(task, DATA) in recorded
            ):  # the commit with its last report has deleted the task
                self._promise(self._unreported.pop(id))
        for id, old in before.volumes.items():
            new = after.volumes.get(id)
            if OWNER_LABEL in old.spec.labels and (new is None or new.node_id != old.node_id):
                self._check_new_home(old, new, before, after)
        for old, task in changed:
            if _may_start(task) and not _may_start(old):
                self._owed[task.id] = set(self._promised[replica_of(task)])

    def _check_new_home(self, old: Volume, new: Volume | None, before: World, after: World) -> None:
        """Only one of several replicas gives up its data, and only if that is on a lost node."""
        name = old.spec.name
        if isinstance(old.operation, Restore):  # a user has asked for a backup's data
            self._promised.pop(_owner(old), None)
            return
        moved = new is not None and old.move is not None and old.move.to == new.node_id
        if moved and self._disks[old.node_id, name] <= self._disks[new.node_id, name]:
            return
        replica = _owner(old)
        services = (s for world in (before, after) for s in world.services.values())
        several = any(s.spec.name == replica[0] and s.replicas > 1 for s in services)
        gone = lost(before, old.node_id) or lost(after, old.node_id)
        require(several and gone, f"{replica} gave up its data on {old.node_id}")
        self._exercised.add("volume: one of several replicas leaves a lost node")
        self._promised.pop(replica, None)

    def check_start(self, task: Task, node_id: str) -> None:
        known, replica = self._world().tasks.get(task.id), replica_of(task)
        if known is None or not wanted(known):
            return  # the order to stop is on its way
        promised, name = self._promised[replica], anonymous_volume(task, DATA)
        last, self._last[replica] = self._last.get(replica), task
        last = last and self._world().tasks.get(last.id, last)
        if self._owed[task.id] & promised.keys():
            found = name in promised and promised[name] <= self._disks[node_id, name]
            require(found, "{} starts without the data of its replica", task)
            self._exercised.add(f"volume: data survives {_event(last, task)}")
        elif last is not None and last.status.image_volumes and replica not in self._written:
            require(not task.inherited_volumes, "{} inherits a volume that nobody wrote to", task)
            if last.node_id != node_id:
                self._exercised.add("volume: an unwritten one lets its replica change nodes")

    def check_replaced(self, world: World) -> None:
        """Only data keeps a replica from running on the remaining nodes, and on a lost node only a single replica's."""
        if not any(schedulable(world, id) for id in world.nodes):
            return
        for task in world.tasks.values():
            service = world.services.get(task.service_id)
            if service is None or not live(task) or task.node_id or not task.slot:
                continue
            homes = [v.node_id for v in world.volumes.values() if _owner(v) == replica_of(task)]
            leaves = service.replicas > 1 and all(lost(world, home) for home in homes)
            require(replica_of(task) in self._written and not leaves, "{} finds no node", task)
            if any(lost(world, home) for home in homes):
                self._exercised.add("volume: a single replica waits for a lost node")


def _event(last: Task | None, task: Task) -> str:
    """Name the event between two tasks of a replica."""
    if last is None or last.service_id != task.service_id:
        return "a removal and a new deploy"
    if last.node_id != task.node_id:
        return "a move"
    if last.spec != task.spec:
        return "an update"
    if last.status.state == TaskState.FAILED:
        return "a reboot" if last.status.exit_code is None else "a crash"
    return "a node loss" if last.evicted else "another stop"


class SlowStarts:
    """No deadline stops a task that holds data and has not been healthy, directly or through a rollback."""

    def __init__(self, exercised: set[str]) -> None:
        self._exercised = exercised
        self.rolled_back_by_user: set[tuple[str, int]] = set()
        """The ids and spec versions of the services that a user rolled back."""
        self._failed: set[tuple[str, int]] = set()

    def check_commit(self, before: World, after: World, now: float) -> None:
        for _, task in _changed_tasks(before, after):
            if task.status.state in (TaskState.FAILED, TaskState.REJECTED):
                self._failed.add((task.service_id, task.spec_version))
        for old in before.tasks.values():
            task, service = after.tasks.get(old.id), after.services.get(old.service_id)
            if task is None or service is None or not (_starts_with_data(old) and wanted(old)):
                continue
            if not _starts_with_data(task) or service.pending_delete:
                continue
            previous = before.services[service.id]
            status, deadline = service.update_status, service.spec.update.progress_deadline
            if previous.update_status is not None and now - task.status.started_at > deadline:
                self._exercised.add("health: a start with data outlasts an update's deadline")
            version = service.id, previous.spec_version
            if service.spec_version != previous.spec_version and task.spec == previous.spec.task:
                automatic = status is not None and status.state.startswith("rollback")
                automatic = automatic and version not in self.rolled_back_by_user
                failed = any(id == service.id and v >= task.spec_version for id, v in self._failed)
                require(not automatic or failed, "a deadline rolls back the start of {}", task)
            elif task.desired_state == TaskState.SHUTDOWN and task.spec == service.spec.task:
                require(_displaced(task, before, after), "the start of {} is stopped without a cause", task)


def _starts_with_data(task: Task) -> bool:
    status = task.status
    return status.state == TaskState.STARTING and bool(status.started_at and status.image_volumes)


def _displaced(task: Task, before: World, after: World) -> bool:
    """Whether the task's node is unusable, its volume is leaving the node, or another task of its slot runs that has
    the same spec or data that this one lacks."""
    name = anonymous_volume(task, DATA)
    return (
        not all(schedulable(world, task.node_id) for world in (before, after))
        or any(v.spec.name == name and (v.move or v.node_id != task.node_id) for v in after.volumes.values())
        or any(
            live(t)
            and running(t)
            and slot_of(t) == slot_of(task)
            and (t.spec == task.spec or _has_other_data(t, name))
            for t in after.tasks.values()
        )
    )


def _has_other_data(task: Task, volume: str) -> bool:
    return (
        bool(task.status.written_volumes or task.inherited_volumes) and anonymous_volume(task, DATA) != volume
    )


class StopOrder:
    """A removed service stops after its removed dependents, and waits for each of them only for a limited time."""

    def __init__(self, exercised: set[str]) -> None:
        self._exercised = exercised
        self._since: dict[str, float] = {}
        """When each service was removed, and when each of their tasks was told so."""

    def check_commit(self, before: World, after: World, now: float) -> None:
        for task in after.tasks.values():
            if task.desired_state == TaskState.REMOVE:
                self._since.setdefault(task.id, now)
        for service in after.services.values():
            if not service.pending_delete or COMPOSE_STYLE_LABEL not in service.spec.labels:
                continue
            removed_at = self._since.setdefault(service.id, now)
            stopped = [
                task
                for old, task in _changed_tasks(before, after)
                if task.service_id == service.id and task.desired_state == TaskState.REMOVE
                if old is not None
                and wanted(old)
                and before.services[service.id].replicas == service.replicas
            ]
            if not stopped:
                continue
            first = tasks_to_stop_first(service, after)
            for task in first:
                waited = now - self._since.get(task.id, now)
                require(waited >= STOP_LIMIT - 1.0, "{} is stopped before {}", stopped[0], task)
                self._exercised.add("removal: a stuck dependent is not waited for")
            if now > removed_at:
                self._exercised.add("removal: a service waits for its dependents")
                told = [self._since.get(t.id, now) for t in tasks_to_stop_first(service, before)]
                limit = max(removed_at, *told, 0.0) + STOP_LIMIT + LEADERLESS
                require(now <= limit, f"{show(stopped[0])} was stopped {now - limit:.0f} s too late")


class FailedSteps:
    """A service without a restart policy that has never worked is not run again after an error, until it is changed.

    It has worked if it ran for a minute, or was running when it was updated."""

    def __init__(self, exercised: set[str]) -> None:
        self._exercised = exercised
        self._failed: set[tuple[str, int]] = set()
        self._worked: set[str] = set()

    def check_commit(self, before: World, after: World, now: float) -> None:
        for task in (*before.tasks.values(), *after.tasks.values()):
            service = after.services.get(task.service_id)
            if task.service_name == STEP and service is not None and task.status.running_since:
                ran = (task.status.finished_at or now) - task.status.running_since
                if ran >= 60.0 or (running(task) and task.spec_version != service.spec_version):
                    self._worked.add(service.id)
        changed = [(old, task) for old, task in _changed_tasks(before, after) if task.service_name == STEP]
        for old, task in changed:
            if old is None or not live(old) or live(task) or task.service_id in self._worked:
                continue
            if task.status.exit_code == 1:
                self._failed.add((task.service_id, task.spec_version))
            self._exercised.add("step: it fails" if task.status.exit_code == 1 else "step: it is interrupted")
        for old, task in changed:
            was_waiting = old is not None and old.desired_state == TaskState.READY
            is_started = old is None or (was_waiting and task.desired_state == TaskState.RUNNING)
            repeated = is_started and (task.service_id, task.spec_version) in self._failed
            require(not repeated, "a failed step runs again: {}", task)


class Rules:
    """All rules, and the situations in which a history has tested them."""

    def __init__(self, world: Callable[[], World], now: Callable[[], float]) -> None:
        self._now = now
        self.exercised: set[str] = set()
        self.data = ReplicaData(world, self.exercised)
        self.slow_starts = SlowStarts(self.exercised)
        self._stop_order = StopOrder(self.exercised)
        self._steps = FailedSteps(self.exercised)
        self._hostnames: dict[Replica, str] = {}

    def check_commit(self, before: World, after: World) -> None:
        before, after = own_part(before), own_part(after)
        self.data.check_commit(before, after)
        self.slow_starts.check_commit(before, after, self._now())
        self._stop_order.check_commit(before, after, self._now())
        self._steps.check_commit(before, after, self._now())

    def started(self, task: Task, node_id: str) -> None:
        """Check a starting container's data, and that its host name is its replica's and no other's."""
        if COMPOSE_STYLE_LABEL not in task.service_labels:
            return
        self.data.check_start(task, node_id)
        replica, name = replica_of(task), task.default_hostname
        if replica in self._hostnames:
            require(self._hostnames[replica] == name, "{} has a new host name", task)
            self.exercised.add("host name: a replica runs again")
        else:
            require(name not in self._hostnames.values(), "{} has another replica's host name", task)
            self._hostnames[replica] = name
