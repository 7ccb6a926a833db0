"""Applying every delta to a node's assignments gives the same result as sending the complete set."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from manager.core.state import Changed, View
from manager.dispatcher.assignments import Tracker, assignments_for
from node_agent.tables import Tables, changed_table
from pyswarm.objects import (
    Assignments,
    Config,
    Meta,
    NetworkTable,
    Node,
    NodeState,
    Secret,
    Task,
    TaskState,
    TaskStatus,
    Volume,
    terminal,
)
from pyswarm.transport.wire import from_bytes, to_bytes
from tests.property.histories import HISTORIES, History, Step

MODEST = settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.too_slow])


class Agent:
    """A model of how an agent applies its assignments."""

    def __init__(self, complete: Assignments) -> None:
        assert complete.complete
        self.tasks = by_id(complete.tasks)
        self.secrets = by_id(complete.secrets)
        self.configs = by_id(complete.configs)
        self.volumes = by_id(complete.volumes)
        self.tables = Tables()
        self.tables.update(complete)

    def fold(self, delta: Assignments) -> None:
        assert not delta.complete
        self.tasks.update(by_id(delta.tasks))
        self.secrets.update(by_id(delta.secrets))
        self.configs.update(by_id(delta.configs))
        self.volumes.update(by_id(delta.volumes))
        assert set(delta.removed_networks) <= set(self.tables.networks)
        for change in delta.network_changes:
            table = self.tables.networks[change.network_id]
            assert changed_table(table, change) != table, "the delta contains a change without effect"
        self.tables.update(delta)
        remove(self.tasks, delta.removed_tasks)
        remove(self.secrets, delta.removed_secrets)
        remove(self.configs, delta.removed_configs)
        remove(self.volumes, delta.removed_volumes)

    def holds(self) -> object:
        return (
            {id: for_agent(task) for id, task in self.tasks.items()},
            {id: obj.spec for id, obj in self.secrets.items()},
            {id: obj.spec for id, obj in self.configs.items()},
            {id: obj.spec for id, obj in self.volumes.items()},
            {id: table_for_agent(table) for id, table in self.tables.networks.items()},
            self.tables.ingress,
        )


def by_id[Stored: (Task, Secret, Config, Volume)](objects: Iterable[Stored]) -> dict[str, Stored]:
    return {obj.id: obj for obj in objects}


def remove(held: dict[str, Any], ids: Iterable[str]) -> None:  # Any: called for each kind of object
    for id in ids:
        del held[id]


def for_agent(task: Task) -> Task:
    """Remove the fields that the agent reported itself, and those that only managers read."""
    return replace(task, meta=Meta(), status=TaskStatus(), spec_version=0)


def table_for_agent(table: NetworkTable) -> NetworkTable:
    return replace(table, network=replace(table.network, meta=Meta()))


def check_node_visibility(view: View, node_id: str, assignments: Assignments) -> None:
    """Check that a node gets only its own tasks, and only the objects that its live tasks refer to."""
    assert {task.node_id for task in assignments.tasks} <= {node_id}
    assert all(task.status.state >= TaskState.ASSIGNED for task in assignments.tasks)
    live = [task for task in assignments.tasks if not terminal(task.status.state)]
    assert bool(assignments.secrets) == any(task.spec.container.secrets for task in live)
    assert bool(assignments.configs) == any(task.spec.container.configs for task in live)
    mine = {a.network_id for task in live for a in task.networks}
    ingress = {"ingress"} if assignments.ingress else set[str]()
    assert {table.network.id for table in assignments.networks} == mine | ingress
    for table in assignments.networks:
        members = {member.address for member in table.members}
        assert len(members) == len(table.members)
        for member in table.members:
            task = view.get(Task, member.task_id)
            assert task is not None
            node = view.get(Node, task.node_id)
            assert node is not None
            assert member.lost == (node.status.state == NodeState.DOWN)
            runs = task.status.state == TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
            assert member.healthy == (runs and not member.lost)


@MODEST
@given(HISTORIES, st.integers(0, 3))
def test_deltas_add_up(steps: list[Step], pace: int) -> None:
    """`pace` rounds share one delta, as happens when commits arrive faster than they are sent. Every message is encoded
    and decoded."""
    history, tracker = History(), Tracker()
    agents: dict[str, Agent] = {}
    for number, step in enumerate(steps):
        history.rounds.committed.clear()
        history.run(step)
        view = history.rounds.view
        for changed in history.rounds.committed:
            tracker.changed(changed)
        if pace and number % (pace + 1):
            continue
        for node_id, delta in tracker.collect(view).items():
            agents[node_id].fold(from_bytes(Assignments, to_bytes(delta)))
        for node in sorted(view.nodes(), key=lambda n: n.id):
            if node.id not in agents:
                agents[node.id] = Agent(tracker.open(view, node.id))
            assignments = assignments_for(view, node.id)
            assert agents[node.id].holds() == Agent(assignments).holds()
            check_node_visibility(view, node.id, assignments)


@MODEST
@given(HISTORIES)
def test_no_change_gives_no_delta(steps: list[Step]) -> None:
    history, tracker = History(), Tracker()
    for step in steps:
        history.run(step)
    view = history.rounds.view
    for node in view.nodes():
        tracker.open(view, node.id)
    for task in view.tasks():
        tracker.changed(Changed(task, task))
    assert tracker.collect(view) == {}
