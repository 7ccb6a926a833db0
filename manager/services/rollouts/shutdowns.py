"""Keeps a task in service while its dependents stop, on a machine that is shutting down.

The agent stops the containers in that order by itself. But a task that the managers have told to stop loses its DNS
name and its place in the load balancers, so an app could no longer reach its database."""

from manager.core.state import Changed, View
from pyswarm.objects import NodeState, Task
from pyswarm.rules.tasks.states import holds_resources, live
from pyswarm.rules.tasks.stopping import stops_before


def awaits_dependents(view: View, task: Task) -> bool:
    """Return whether the task's machine is shutting down, and has yet to stop a task that needs this one."""
    if not live(task) or not is_on_stopping_machine(view, task):
        return False
    return any(stops_before(other, task) for other in view.tasks_of_node(task.node_id))


def ends_a_wait(view: View, change: Changed) -> bool:
    """Return whether the change is the end of a task that others may be waiting for."""
    before, after = change.of(Task)
    if before is None or not before.dependencies or not holds_resources(before):
        return False
    return (after is None or not holds_resources(after)) and is_on_stopping_machine(view, before)


def is_on_stopping_machine(view: View, task: Task) -> bool:
    node = view.node(task.node_id)
    return node is not None and node.status.state == NodeState.DISCONNECTED
