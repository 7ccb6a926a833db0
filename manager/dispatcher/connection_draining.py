"""Connection draining: determines when a stopping task can expect no more requests.

The commit that stops a task also removes it from all network tables (DNS and load balancing). Each node applies that
change with some delay, and its requests to the task would fail if the container had already stopped. The task's agent
therefore waits before it stops the container, and the nodes that routed to the task are asked to acknowledge the
change. After the last acknowledgement, the agent is told that it can stop the container.

Does no I/O. The pending acknowledgements are lost in a leader change, which is harmless, because the agent waits only
for a limited time."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.core.state import Changed
from manager.networks.members import healthy
from pyswarm.objects import Assignments, Task, TaskState


@dataclass(slots=True)
class _Drain:
    node_id: str
    number: int
    """The sequence number that the nodes must acknowledge."""
    waiting: set[str]
    """The ids of the nodes that have not acknowledged it yet."""


class ConnectionDraining:
    """Tracks the stopping tasks that are being removed from DNS and load balancing."""

    def __init__(self) -> None:
        self._draining: dict[str, _Drain] = {}
        self._number = 0

    def begin(
        self, changes: Sequence[Changed], deltas: Mapping[str, Assignments], disconnected: Iterable[str]
    ) -> Mapping[str, Assignments]:
        """Start connection draining for the tasks that one store commit stops. `changes` is the content of that commit.

        `deltas` maps node ids to the routing updates that are about to be sent. This method returns those updates, and
        adds a request for an acknowledgement if the node routes traffic to a stopping task on another node.

        `disconnected` lists the nodes that have no connection to the leader. They may still route traffic to the
        stopping tasks, so draining waits for them too.
        """
        leaving: list[Task] = []
        for changed in changes:
            before, after = changed.of(Task)
            if before is not None and after is not None and _stops_serving(before, after):
                leaving.append(after)
            elif before is not None and (after is None or after.status.state > TaskState.RUNNING):
                self._draining.pop(before.id, None)
        if not leaving:
            return deltas
        number = self.next_number()
        absent = set(disconnected)
        tables = {node_id: _tables(delta) for node_id, delta in deltas.items()}
        for task in leaving:
            senders = {node_id for node_id, changed in tables.items() if _concerns(changed, task)} | absent
            self._draining[task.id] = _Drain(task.node_id, number, senders - {task.node_id})
        must_acknowledge = {node_id for task in leaving for node_id in self._draining[task.id].waiting}
        notices = {
            node_id: replace(delta, acknowledge=number) if node_id in must_acknowledge else delta
            for node_id, delta in deltas.items()
        }
        for node_id, released in self._released().items():
            if node_id in notices:
                notices[node_id] = replace(notices[node_id], released=released)
        return notices

    def next_number(self) -> int:
        """Return a new number for nodes to acknowledge."""
        self._number += 1
        return self._number

    def applied(self, node_id: str, number: int) -> Mapping[str, tuple[str, ...]]:
        """Record a node's acknowledgement that it has applied all routing updates up to the sequence number `number`.
        Returns the ids of the stopping tasks to which no node sends traffic any more, grouped by the id of the node
        that runs them."""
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


def _stops_serving(before: Task, after: Task) -> bool:
    """Return whether this change stops a task that was receiving traffic."""
    return (
        healthy(before)
        and after.status.state == TaskState.RUNNING
        and after.desired_state > TaskState.COMPLETE
    )


def _tables(delta: Assignments) -> frozenset[str] | None:
    """Return the ids of the networks whose DNS and load balancing data are changed by `delta`, an update for one node.
    Returns None, meaning all networks, if the update changes the routing mesh's published ports."""
    if delta.ingress is not None or delta.ingress_changes:
        return None
    changed = [change.network_id for change in delta.network_changes]
    return frozenset((*changed, *(table.network.id for table in delta.networks)))


def _concerns(changed: frozenset[str] | None, task: Task) -> bool:
    return changed is None or any(attachment.network_id in changed for attachment in task.networks)
