"""Orders the removal of services: a service stops after the removed services that depend on it (`depends_on`)."""

from __future__ import annotations

import math

from manager.core.state import View
from manager.tasks.records import node_lost
from pyswarm.identity.workloads import STOPS_AFTER_DEPENDENTS
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.rules.tasks.stopping import stop_deadline


def waits_until(view: View, service: Service) -> float:
    """Return the latest time until which a removed service keeps running for its dependents; 0 if none has a container.

    It is infinite while a dependent's task has not been told to stop. Services in a dependency cycle do not wait."""
    dependents = (
        _removed_dependents(view, service) if STOPS_AFTER_DEPENDENTS.holds(service.spec) else set[str]()
    )
    if service.id in dependents:
        return 0.0
    tasks = (task for id in dependents for task in view.tasks_of_service(id) if holds_resources(task))
    return max((_stopped_by(task) for task in tasks if not node_lost(view, task.node_id)), default=0.0)


def _removed_dependents(view: View, service: Service) -> set[str]:
    """Return the ids of the removed services that depend on `service`, directly or through each other."""
    ids: set[str] = set()
    pending = [service]
    while pending:
        for dependent in view.services_depending_on(pending.pop().spec.name):
            if dependent.pending_delete and dependent.id not in ids:
                ids.add(dependent.id)
                pending.append(dependent)
    return ids


def _stopped_by(task: Task) -> float:
    if task.desired_state < TaskState.REMOVE:
        return math.inf
    return stop_deadline(task)


def removed_dependencies(view: View, service: Service) -> list[Service]:
    """Return the removed services that may be waiting for `service` to stop, directly or through each other."""
    found: dict[str, Service] = {}
    pending = [service]
    while pending:
        for entry in pending.pop().spec.depends_on:
            dependency = view.by_name(Service, entry.service)
            if dependency is not None and dependency.pending_delete and dependency.id not in found:
                found[dependency.id] = dependency
                pending.append(dependency)
    return list(found.values())
