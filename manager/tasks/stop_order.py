"""Orders the removal of services: a service stops after the removed services that depend on it (`depends_on`)."""

import math

from manager.core.state import View
from manager.tasks.depends import dependent_ids
from manager.tasks.records import node_lost
from pyswarm.identity.workloads import STOPS_AFTER_DEPENDENTS
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.rules.tasks.stopping import stop_deadline


def waits_until(view: View, service: Service) -> float:
    """Return the latest time until which a removed service keeps running for its dependents; 0 if none has a container.

    It is infinite while a dependent's task has not been told to stop. Services in a dependency cycle do not wait."""
    if not STOPS_AFTER_DEPENDENTS.holds(service.spec):
        return 0.0
    dependents = dependent_ids(view, service, only_removed=True)
    if service.id in dependents:
        return 0.0
    tasks = (task for id in dependents for task in view.tasks_of_service(id) if holds_resources(task))
    return max((_stopped_by(task) for task in tasks if not node_lost(view, task.node_id)), default=0.0)


def _stopped_by(task: Task) -> float:
    if task.desired_state < TaskState.REMOVE:
        return math.inf
    return stop_deadline(task)
