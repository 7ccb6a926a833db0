"""An incremental cache of what the tasks on each node have reserved.

`note` marks a task as changed, and `sync` reads every marked task from the cluster state. The cache therefore stays
correct even if changes are reported twice or out of order, or a transaction is rolled back. `rebuild` starts from
scratch.

The rules are SwarmKit's. A task holds its resources and ports from the state ASSIGNED until its node reports that it
has exited. When nodes are ranked by their number of tasks, a task counts only until it is told to stop."""

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from manager.core.state import View
from pyswarm.objects import Task, TaskState, alive, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.rules.tasks.states import wanted
from pyswarm.specs import GenericResource, PortConfig

HostPort = tuple[int, str, str]
"""Identifies a host port as (port, protocol, the node's address or "" for all addresses)."""

WaitingGroup = tuple[int, str]
"""The key by which a service's identical pending tasks are grouped: (spec version, task id). The task id is "" unless
the task must run on one particular node; such a task forms a group of its own."""

FAILURE_WINDOW = 300.0
"""Seconds for which a task's failure lowers its node's rank for that service."""
MAX_FAILURES = 5
"""The number of recent task failures at which a node is ranked last for a service. A single task that the node could
not even prepare, for example because of a missing bind path or image, counts as this many failures."""


def host_ports(ports: Iterable[PortConfig]) -> tuple[HostPort, ...]:
    """Return the host-mode ports that are published with a fixed number."""
    return tuple(
        (p.published_port, p.protocol, p.host_ip)
        for p in ports
        if p.publish_mode == "host" and p.published_port
    )


def volumes_of(task: Task) -> tuple[str, ...]:
    """Return the names of the volumes that the task mounts."""
    return tuple(name for mount in mounts_of(task) if (name := volume_name(task, mount)))


@dataclass(slots=True)
class Load:
    """The resources, ports and volumes held by the tasks on one node."""

    nano_cpus: int = 0
    memory: int = 0
    total: int = 0
    """The number of tasks, of all services, that should be running on the node."""
    discrete: Counter[str] = field(default_factory=Counter[str])
    """The reserved units of each kind of countable generic resource."""
    named: Counter[tuple[str, str]] = field(default_factory=Counter[tuple[str, str]])
    """The reserved named generic resources, by kind and name."""
    ports: Counter[HostPort] = field(default_factory=Counter[HostPort])
    abandoned: Counter[tuple[str, str]] = field(default_factory=Counter[tuple[str, str]])
    """The volumes still mounted by removed tasks that have not stopped yet, as (volume, service)."""


NO_LOAD = Load()


@dataclass(frozen=True, slots=True)
class _Placed:
    """One task's contribution to its node's load."""

    node_id: str
    service_id: str
    nano_cpus: int
    memory: int
    generic: tuple[GenericResource, ...]
    ports: tuple[HostPort, ...]
    wanted: bool
    abandoned: tuple[str, ...] = ()
    """The task's volumes, if the task was removed but has not stopped yet."""


@dataclass(frozen=True, slots=True)
class _Waiting:
    """A task that waits for the scheduler, either to choose a node for it or to confirm that it fits on the node that
    it was created for."""

    service_id: str
    group: WaitingGroup


@dataclass(frozen=True, slots=True)
class _Failed:
    """A task failure that may lower its node's rank when the service's next task is placed."""

    service_id: str
    spec_version: int
    node_id: str
    timestamp: float
    weight: int = 1


_Record = _Placed | _Waiting | _Failed


def is_waiting(task: Task) -> bool:
    """Return whether the scheduler has to find or confirm a node for the task."""
    return task.status.state == TaskState.PENDING and wanted(task)


def _record(task: Task) -> _Record | None:
    state = task.status.state
    if is_waiting(task):
        own_volumes = task.slot_volumes or task.inherited_volumes or task.shared_mounts
        pinned = task.node_id or own_volumes or not task.service_id
        return _Waiting(task.service_id, (task.spec_version, task.id if pinned else ""))
    if not task.node_id or state < TaskState.ASSIGNED:
        return None
    if alive(state):
        reserved = task.spec.resources.reservations
        return _Placed(
            task.node_id,
            task.service_id,
            reserved.nano_cpus,
            reserved.memory,
            task.assigned_generic,
            host_ports(task.endpoint.ports),
            wanted(task),
            volumes_of(task) if task.desired_state == TaskState.REMOVE else (),
        )
    if state in (TaskState.FAILED, TaskState.REJECTED):
        weight = MAX_FAILURES if state == TaskState.REJECTED else 1
        return _Failed(task.service_id, task.spec_version, task.node_id, task.status.timestamp, weight)
    return None


class Usage:
    """The cache of node loads. Call `sync` with the current view before reading it."""

    def __init__(self) -> None:
        self._view: View | None = None
        self._dirty: dict[str, None] = {}
        self._clear()

    @classmethod
    def of(cls, tasks: Iterable[Task]) -> Usage:
        """Return a usage cache of only these tasks, for checking a single node. It is not kept in sync with the cluster
        state."""
        usage = cls()
        for task in tasks:
            usage.replace(task.id, task)
        return usage

    def _clear(self) -> None:
        self._records: dict[str, _Record] = {}
        self._loads: dict[str, Load] = {}
        self._by_service: dict[str, dict[str, int]] = {}
        self._waiting: dict[str, dict[WaitingGroup, dict[str, None]]] = {}
        self._failures: dict[tuple[str, int], dict[str, _Failed]] = {}
        self._order: list[tuple[int, str]] = []
        self._nodes: dict[str, None] = {}
        self._dirty.clear()

    def note(self, task_id: str) -> None:
        """Mark a task as changed."""
        self._dirty[task_id] = None

    def note_node(self, node_id: str, exists: bool) -> None:
        """Mark a node as added or removed."""
        if exists and node_id not in self._nodes:
            self._nodes[node_id] = None
            insort(self._order, (self.load(node_id).total, node_id))
        elif not exists and node_id in self._nodes:
            del self._nodes[node_id]
            self._remove_from_order(self.load(node_id).total, node_id)

    def rebuild(self, view: View) -> None:
        """Clear the cache and read the whole view again."""
        self._clear()
        self._view = view
        self._nodes = {node.id: None for node in view.nodes()}
        self._order = sorted((0, id) for id in self._nodes)
        for task in view.tasks():
            self.replace(task.id, task)

    def sync(self, view: View) -> None:
        """Update the cache from the cluster state (`view`) for all tasks and nodes that were marked as changed."""
        if self._view is not view:
            self.rebuild(view)
            return
        if not self._dirty:
            return
        dirty, self._dirty = self._dirty, {}
        for task_id in dirty:
            self.replace(task_id, view.get(Task, task_id))

    def replace(self, task_id: str, task: Task | None) -> None:
        """Update the cache with the current state of one task. If `task` is None, remove the task from the cache."""
        after = _record(task) if task is not None else None
        if isinstance(after, _Placed) and after == self._records.get(task_id):
            return
        before = self._records.pop(task_id, None)
        if before is not None:
            self._count(task_id, before, -1)
        if after is not None:
            self._records[task_id] = after
            self._count(task_id, after, 1)

    def assume(self, task: Task) -> None:
        """Add a newly scheduled task to its node's load before the assignment is committed. The next `sync` rereads the
        task from the cluster state."""
        self.replace(task.id, task)
        self._dirty[task.id] = None

    def _count(self, task_id: str, record: _Record, sign: int) -> None:
        if isinstance(record, _Placed):
            self._count_placed(record, sign)
        elif isinstance(record, _Waiting):
            self._count_waiting(task_id, record, sign)
        else:
            self._count_failed(task_id, record, sign)

    def _count_waiting(self, task_id: str, record: _Waiting, sign: int) -> None:
        if sign > 0:
            self._waiting.setdefault(record.service_id, {}).setdefault(record.group, {})[task_id] = None
            return
        groups = self._waiting[record.service_id]
        del groups[record.group][task_id]
        if not groups[record.group]:
            del groups[record.group]
            if not groups:
                del self._waiting[record.service_id]

    def _count_failed(self, task_id: str, record: _Failed, sign: int) -> None:
        key = (record.service_id, record.spec_version)
        if sign > 0:
            self._failures.setdefault(key, {})[task_id] = record
            return
        del self._failures[key][task_id]
        if not self._failures[key]:
            del self._failures[key]

    def _count_placed(self, record: _Placed, sign: int) -> None:
        load = self._loads.get(record.node_id)
        if load is None:
            load = self._loads[record.node_id] = Load()
        load.nano_cpus += sign * record.nano_cpus
        load.memory += sign * record.memory
        if record.generic:
            _count_generic(load, record.generic, sign)
        for port in record.ports:
            load.ports[port] += sign
        for name in record.abandoned:
            load.abandoned[name, record.service_id] += sign
        if not record.wanted:
            return
        load.total += sign
        if record.node_id in self._nodes:
            self._remove_from_order(load.total - sign, record.node_id)
            insort(self._order, (load.total, record.node_id))
        counts = self._by_service.setdefault(record.service_id, {})
        count = counts.get(record.node_id, 0) + sign
        if count:
            counts[record.node_id] = count
        else:
            del counts[record.node_id]
            if not counts:
                del self._by_service[record.service_id]

    def _remove_from_order(self, total: int, node_id: str) -> None:
        entry = (total, node_id)
        position = bisect_left(self._order, entry)
        assert self._order[position] == entry
        del self._order[position]

    def load(self, node_id: str) -> Load:
        """Return the resources, ports and volumes that the tasks on the node have reserved."""
        return self._loads.get(node_id, NO_LOAD)

    def order(self) -> list[tuple[int, str]]:
        """Return (number of tasks that should be running, node id) for all nodes, fewest tasks first. The list is a
        copy."""
        return self._order.copy()

    def service_counts(self, service_id: str) -> Mapping[str, int]:
        """Return, by node id, the number of the service's tasks that should be running. Nodes with none are omitted."""
        return self._by_service.get(service_id, _NO_COUNTS)

    def waiting_services(self) -> list[str]:
        """Return the sorted ids of the services with tasks that wait for a node."""
        return sorted(self._waiting)

    def waiting_tasks(self, service_id: str) -> list[str]:
        """Return the ids of the service's tasks that wait for a node."""
        return [id for tasks in self._waiting.get(service_id, {}).values() for id in tasks]

    def waiting_samples(self, service_id: str) -> list[str]:
        """Return the id of one pending task from each group of identical pending tasks of the service."""
        return [next(iter(tasks)) for tasks in self._waiting.get(service_id, {}).values()]

    def recent_failures(self, service_id: str, spec_version: int, now: float) -> Mapping[str, int]:
        """Return the failures of this version of the service within `FAILURE_WINDOW`, by node id."""
        failures = self._failures.get((service_id, spec_version))
        if not failures:
            return _NO_COUNTS
        counts: dict[str, int] = defaultdict(int)
        for failed in failures.values():
            if now - failed.timestamp <= FAILURE_WINDOW:
                counts[failed.node_id] += failed.weight
        return counts

    def snapshot(self) -> object:
        """Return the cache's whole content as a value that can be compared with `==`. Two caches built from the same
        cluster state give equal values."""
        loads = {
            id: (
                load.nano_cpus,
                load.memory,
                load.total,
                +load.ports,
                +load.discrete,
                +load.named,
                +load.abandoned,
            )
            for id, load in self._loads.items()
        }
        return (
            dict(self._records),
            {id: values for id, values in loads.items() if any(values)},
            {id: dict(counts) for id, counts in self._by_service.items()},
            {
                id: {group: sorted(ids) for group, ids in groups.items()}
                for id, groups in self._waiting.items()
            },
            {key: dict(failed) for key, failed in self._failures.items()},
            list(self._order),
        )


_NO_COUNTS: Mapping[str, int] = {}


def _count_generic(load: Load, resources: Iterable[GenericResource], sign: int) -> None:
    for resource in resources:
        if resource.string_value:
            load.named[resource.kind, resource.string_value] += sign
        else:
            load.discrete[resource.kind] += sign * resource.value
