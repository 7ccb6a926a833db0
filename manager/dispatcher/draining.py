"""When a task that is told to stop has no more requests to expect.

The round that tells it takes it out of every table at the same time, but each node applies its tables when it gets to
it, and a request that is sent meanwhile would find the task gone. So the nodes whose tables lose such a task are asked
to say when they have done so, and when the last has, the task's node is told that it need not wait any longer. Pure; a
new leader knows nothing of this, and need not: the agent waits for this word for a limited time only.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.dispatcher.members import healthy
from manager.state import Changed
from pyswarm.objects import Assignments, Task, TaskState


@dataclass(slots=True)
class _Drain:
    node_id: str
    number: int
    """That the nodes are to acknowledge."""
    waiting: set[str]
    """Those that have not."""


class ConnectionDraining:
    """The tasks that are leaving the tables, by id."""

    def __init__(self) -> None:
        self._draining: dict[str, _Drain] = {}
        self._number = 0

    def begin(
        self, changes: Sequence[Changed], deltas: Mapping[str, Assignments], deaf: Iterable[str]
    ) -> Mapping[str, Assignments]:
        """The deltas of a commit, with what has to be said for the tasks that it tells to stop. `deaf` are the nodes
        that may have a table and are not connected: nobody knows when they will have it right."""
        leaving: list[Task] = []
        for changed in changes:
            before, after = changed.of(Task)
            if before is not None and after is not None and _leaves(before, after):
                leaving.append(after)
            elif before is not None and (after is None or after.status.state > TaskState.RUNNING):
                self._draining.pop(before.id, None)
        if not leaving:
            return deltas
        self._number += 1
        absent = set(deaf)
        tables = {node_id: _tables(delta) for node_id, delta in deltas.items()}
        for task in leaving:
            senders = {node_id for node_id, changed in tables.items() if _concerns(changed, task)} | absent
            self._draining[task.id] = _Drain(task.node_id, self._number, senders - {task.node_id})
        asked = {node_id for task in leaving for node_id in self._draining[task.id].waiting}
        told = {
            node_id: replace(delta, acknowledge=self._number) if node_id in asked else delta
            for node_id, delta in deltas.items()
        }
        for node_id, released in self._released().items():
            if node_id in told:
                told[node_id] = replace(told[node_id], released=released)
        return told

    def applied(self, node_id: str, number: int) -> Mapping[str, tuple[str, ...]]:
        """The node's tables are those of `number`; returns the tasks that nobody sends to any more, by node."""
        for drain in self._draining.values():
            if drain.number <= number:
                drain.waiting.discard(node_id)
        return self._released()

    def _released(self) -> dict[str, tuple[str, ...]]:
        released: dict[str, tuple[str, ...]] = {}
        for task_id in [id for id, drain in self._draining.items() if not drain.waiting]:
            node_id = self._draining.pop(task_id).node_id
            released[node_id] = (*released.get(node_id, ()), task_id)
        return released


def _leaves(before: Task, after: Task) -> bool:
    """Whether a task that got requests is told to stop."""
    return (
        healthy(before)
        and after.status.state == TaskState.RUNNING
        and after.desired_state > TaskState.COMPLETE
    )


def _tables(delta: Assignments) -> frozenset[str] | None:
    """The networks whose tables the delta changes; None when it changes that of ingress ports, which lead anywhere."""
    if delta.ingress is not None or delta.ingress_changes:
        return None
    changed = [change.network_id for change in delta.network_changes]
    return frozenset((*changed, *(table.network.id for table in delta.networks)))


def _concerns(changed: frozenset[str] | None, task: Task) -> bool:
    return changed is None or any(attachment.network_id in changed for attachment in task.networks)
