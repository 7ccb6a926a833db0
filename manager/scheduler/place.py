"""Ranks nodes for placing a service's next task, and ranks tasks for removal.

The default strategy, spread, acts as a soft anti-affinity between replicas. It chooses a node by these rules, in order:
1. Placement preferences group the nodes by label value, such as their availability zone. The group with the fewest
   tasks of the service is chosen. Several preferences give nested groups, called the *preference tree*.
2. Nodes on which this version of the service recently failed at least `MAX_FAILURES` times come last.
3. The node with the fewest tasks of the service comes first.
4. For a task that replaces another, nodes that wait for a planned reboot come last, since it would move again.
5. The node with the fewest tasks in total comes first.

The `binpack` strategy (bin packing) prefers the node with the most reserved resources. Scaling down removes tasks in
the reverse order of placement.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Protocol

from manager.core.state import View
from manager.scheduler.filters import Request, dynamic_reason
from manager.scheduler.usage import MAX_FAILURES, Usage
from pyswarm.objects import Node, NodeState, Reason, Service, Task, TaskState
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.constraints import label_of
from pyswarm.rules.tasks.states import live
from pyswarm.specs import Placement
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

Rank = tuple[float, ...]


MAX_PREFERENCES = 32
"""The deepest preference tree. Each level takes frames of the call stack."""


def spread_descriptors(placement: Placement) -> list[str]:
    return [preference.spread_descriptor for preference in placement.preferences[:MAX_PREFERENCES]]


def branches_of(node: Node, descriptors: Iterable[str]) -> tuple[str, ...]:
    """Return the node's position under a service's placement preferences (`spread`): its label value for each
    preference, or "" for a missing label."""
    values = (label_of(descriptor, node) for descriptor in descriptors)
    return tuple(value for value in values if value is not None)


class _Pool(Protocol):
    """Candidate nodes for a task, which `pop` returns in order of preference.

    Before the next `pop`, the caller must call `settle` to report whether the returned node was given a task.
    """

    def pop(self) -> str | None: ...

    def settle(self, node_id: str, *, placed: bool) -> None:
        """Report whether the node that `pop` returned was given a task. If so, the node is ranked again; if not, it is
        no longer a candidate."""
        ...


class _Ranked:
    """A pool of nodes ordered by a rank function."""

    def __init__(self, node_ids: Iterable[str], rank: Callable[[str], Rank]) -> None:
        self._rank = rank
        self._heap = [(rank(node_id), node_id) for node_id in node_ids]
        heapq.heapify(self._heap)

    def pop(self) -> str | None:
        return heapq.heappop(self._heap)[1] if self._heap else None

    def settle(self, node_id: str, *, placed: bool) -> None:
        if placed:
            heapq.heappush(self._heap, (self._rank(node_id), node_id))


class _Lazy:
    """A pool of candidate nodes for a service's tasks. It saves time in a large cluster by ranking only some nodes.

    Nodes are offered in the given `order`, which is already sorted by total task count. The exception is the nodes in
    `special`: they already run a task of the service, or its tasks recently failed on them. Only these nodes are
    ranked, and they are offered last.
    """

    def __init__(
        self,
        order: Sequence[tuple[int, str]],
        eligible: Mapping[str, None],
        special: Iterable[str],
        rank: Callable[[str], Rank],
    ) -> None:
        ranked = eligible.keys() & special
        self._ranked = _Ranked(ranked, rank)
        fresh = (id for _, id in order if id in eligible and id not in ranked)
        self._fresh = islice(fresh, len(eligible) - len(ranked))  # no search goes on after the last one

    def pop(self) -> str | None:
        fresh = next(self._fresh, None)
        return fresh if fresh is not None else self._ranked.pop()

    def settle(self, node_id: str, *, placed: bool) -> None:
        self._ranked.settle(node_id, placed=placed)


class _Tree:
    """A pool of candidate nodes grouped by one placement preference (`spread` over a label). It picks from the group
    with the fewest tasks of the service."""

    def __init__(self, branches: Mapping[str, tuple[int, _Pool]]) -> None:
        self._pools = {value: pool for value, (_, pool) in branches.items()}
        self._counts = {value: count for value, (count, _) in branches.items()}
        self._heap = [(count, value) for value, (count, _) in branches.items()]
        heapq.heapify(self._heap)
        self._current = ""

    def pop(self) -> str | None:
        while self._heap:
            _, self._current = heapq.heappop(self._heap)
            node_id = self._pools[self._current].pop()
            if node_id is not None:
                return node_id
        return None

    def settle(self, node_id: str, *, placed: bool) -> None:
        self._pools[self._current].settle(node_id, placed=placed)
        self._counts[self._current] += placed
        heapq.heappush(self._heap, (self._counts[self._current], self._current))


class Placer:
    """Chooses nodes for a group of identical tasks. Each call of `next` returns the node for one task.

    `eligible` has the ids of the nodes that pass the filters that do not depend on load, such as placement constraints.
    Before it calls `next` again, the caller must add the task that it has placed to `usage`, the record of each node's
    load. The attribute `reasons` counts why nodes were rejected; it is complete once `next` has returned None."""

    def __init__(
        self,
        view: View,
        usage: Usage,
        request: Request,
        eligible: Mapping[str, None],
        *,
        preferences: Sequence[str] = (),
        strategy: str = "",
        replaced: Mapping[str, int] | None = None,
        now: float,
    ) -> None:
        """Prepare to place the tasks that `request` describes.

        During an update, the new tasks replace old ones. `replaced` gives the number of such old tasks on each node, by
        node id. They still hold their resources, but are not counted when nodes are ranked. That leaves the service
        evenly spread once the update is over.
        """
        self._replaced = replaced or {}
        self._to_reboot = {node.id for node in view.nodes() if node.has_reboot_pending} if replaced else ()
        self.reasons: Counter[Reason] = Counter()
        self._view = view
        self._usage = usage
        self._request = request
        self._failures = usage.recent_failures(request.service_id, request.spec_version, now)
        self._rank = self._binpack_rank if strategy == "binpack" else self._spread_rank
        self._last: str | None = None
        if preferences:
            self._pool: _Pool = self._tree(eligible, preferences)
        elif strategy == "binpack" or replaced:
            self._pool = _Ranked(eligible, self._rank)
        else:
            counts = usage.service_counts(request.service_id)
            special = [*counts, *(id for id in self._failures if self._failing(id))]
            self._pool = _Lazy(usage.order(), eligible, special, self._rank)

    def next(self) -> Node | None:
        """Return the best node that can run one more task now, or None."""
        if self._last is not None:
            self._pool.settle(self._last, placed=True)
            self._last = None
        while (node_id := self._pool.pop()) is not None:
            node = self._view.get(Node, node_id)
            refusal = dynamic_reason(self._request, node, self._usage) if node else reason(Code.NODE_DOWN)
            if refusal is None:
                self._last = node_id
                return node
            self.reasons[refusal] += 1
            self._pool.settle(node_id, placed=False)
        return None

    def _failing(self, node_id: str) -> int:
        failures = self._failures.get(node_id, 0)
        return failures if failures >= MAX_FAILURES else 0

    def _spread_rank(self, node_id: str) -> Rank:
        leaving, total = self._replaced.get(node_id, 0), self._usage.load(node_id).total
        replicas = self._usage.service_counts(self._request.service_id).get(node_id, 0)
        failing = self._failing(node_id) if node_id in self._failures else 0
        return (failing, replicas - leaving, node_id in self._to_reboot, total - leaving)

    def _binpack_rank(self, node_id: str) -> Rank:
        load = self._usage.load(node_id)
        node = self._view.get(Node, node_id)
        total = node.description.resources if node is not None else None
        reserved = 0.0
        if total is not None:
            cpu = load.nano_cpus / total.nano_cpus if total.nano_cpus else 0.0
            memory = load.memory / total.memory if total.memory else 0.0
            reserved = max(cpu, memory)
        return (self._failing(node_id), node_id in self._to_reboot, -reserved, -load.total)

    def _tree(self, eligible: Mapping[str, None], preferences: Sequence[str]) -> _Pool:
        counts = self._usage.service_counts(self._request.service_id)
        members = [
            (branches_of(node, preferences), node.id, counts.get(node.id, 0) - self._replaced.get(node.id, 0))
            for node in self._view.nodes()
        ]
        return self._level(members, eligible, 0)

    def _level(
        self, members: Sequence[tuple[tuple[str, ...], str, int]], eligible: Mapping[str, None], depth: int
    ) -> _Pool:
        if not members or depth == len(members[0][0]):
            return _Ranked((id for _, id, _ in members if id in eligible), self._rank)
        groups = group_by(members, lambda member: member[0][depth])
        return _Tree(
            {
                value: (sum(count for _, _, count in group), self._level(group, eligible, depth + 1))
                for value, group in groups.items()
            }
        )


# ------------------------------------------------------------------------------------------------- removal


@dataclass(slots=True)
class _Leaf:
    """The tasks on one node that may be removed when a service scales down. The last task in the list is removed
    first."""

    count: int
    """The number of the service's tasks that should be running on the node, whether or not they are candidates for
    removal."""
    total: int
    tasks: list[Task]

    @property
    def left(self) -> int:
        return len(self.tasks)

    def take(self) -> Task:
        self.count -= 1
        self.total -= 1
        return self.tasks.pop()


@dataclass(slots=True)
class _Branch:
    """A group of nodes that share a label value of the service's placement preferences. Its children are the groups of
    the next preference or, after the last preference, the nodes."""

    children: Mapping[str, _Branch | _Leaf]
    count: int
    sign: int
    """The removal order: 1 removes from the child with the most tasks first, -1 from the child with the fewest."""
    total: int = 0
    left: int = 0
    heap: list[tuple[int, int, str]] = field(default_factory=list[tuple[int, int, str]])

    def start(self) -> None:
        """Build the heap that decides which child (a subgroup or a node) loses a task next. Children without tasks are
        left out."""
        self.left = sum(child.left for child in self.children.values())
        self.heap = [self._entry(key, child) for key, child in self.children.items() if child.left]
        heapq.heapify(self.heap)

    def _entry(self, key: str, child: _Branch | _Leaf) -> tuple[int, int, str]:
        return (-self.sign * child.count, -self.sign * child.total, key)

    def take(self) -> Task:
        key = heapq.heappop(self.heap)[2]
        child = self.children[key]
        task = child.take()
        self.count -= 1
        self.left -= 1
        if child.left:
            heapq.heappush(self.heap, self._entry(key, child))
        return task


def removal_order(view: View, service: Service, tasks: Sequence[Task]) -> list[Task]:
    """Return the service's `tasks` in the order in which to remove them.

    Tasks that are not running, or whose node is down or drained, come before running ones. Ties are broken in this
    order: the group of nodes with the most tasks of the service (under its placement preferences), the node with the
    most tasks of the service, the node with the most tasks in total, and the highest slot number. With the binpack
    strategy, the emptiest node comes first instead."""
    running = {task.id: _runs(view, task) for task in tasks}
    counts = Counter(task.node_id for task in view.tasks_of_service(service.id) if live(task))
    ordered: list[Task] = []
    for wanted in (False, True):
        candidates = [task for task in tasks if running[task.id] == wanted]
        if candidates:
            tree = _removal_tree(view, service, candidates, counts)
            taken = [tree.take() for _ in candidates]
            counts.subtract(task.node_id for task in taken)
            ordered.extend(taken)
    return ordered


def _runs(view: View, task: Task) -> bool:
    node = view.get(Node, task.node_id) if task.node_id else None
    return (
        node is not None
        and task.status.state == TaskState.RUNNING
        and node.status.state == NodeState.READY
        and node.spec.availability != "drain"
    )


def _removal_tree(
    view: View, service: Service, candidates: Sequence[Task], counts: Mapping[str, int]
) -> _Branch:
    placement = service.spec.task.placement
    sign = -1 if placement.strategy == "binpack" else 1
    ordered = sorted(candidates, key=lambda task: (task.slot, task.meta.created_at, task.id))
    by_node = group_by(ordered, lambda task: task.node_id)
    descriptors = spread_descriptors(placement)
    entries: list[tuple[tuple[str, ...], str, _Leaf]] = []
    for node_id in sorted({*by_node, *(id for id, count in counts.items() if count > 0)}):
        leaf = _Leaf(
            counts.get(node_id, 0), sum(map(live, view.tasks_of_node(node_id))), by_node.get(node_id, [])
        )
        node = view.get(Node, node_id)
        path = branches_of(node, descriptors) if node is not None else ()
        entries.append((path or ("",) * len(descriptors), node_id, leaf))
    return _removal_level(entries, sign, 0)


def _removal_level(entries: Sequence[tuple[tuple[str, ...], str, _Leaf]], sign: int, depth: int) -> _Branch:
    children: dict[str, _Branch | _Leaf] = {}
    if depth >= max(len(path) for path, _, _ in entries):
        children.update((node_id, leaf) for _, node_id, leaf in entries)
    else:
        groups = group_by(entries, lambda entry: entry[0][depth] if depth < len(entry[0]) else "")
        # Levels of the preference tree are kept even, whichever strategy applies below them.
        children.update((value, _removal_level(group, sign, depth + 1)) for value, group in groups.items())
        sign = 1
    branch = _Branch(children, sum(child.count for child in children.values()), sign)
    branch.start()
    return branch
