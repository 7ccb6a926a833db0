"""Looks at the services that a service with a domain may need, since their troubles show as its failed requests."""

import math

from manager.core.state import View
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.restarts import is_step
from pyswarm.rules.tasks.states import fits_nowhere, live, running, running_since, updating


def find_stopped_dependency(view: View, service: Service) -> str:
    """Return the name of a service in `depends_on` that should run and does not, or ""."""
    for entry in service.spec.depends_on:
        dependency = view.service_named(entry.service)
        if dependency is None or not entry.required or entry.condition == "service_completed_successfully":
            continue
        if not any(live(task) and running(task) for task in view.tasks_of_service(dependency.id)):
            return entry.service
    return ""


def settled_at(view: View, service: Service) -> float:
    """Return when the last of its neighbours got a running task; infinite while one is starting or being updated.

    One that keeps exiting or cannot start does not count, or it would hold up every release. Nor does one that fails
    its own trial, or the two would await each other."""
    latest = 0.0
    for neighbour in _list_neighbours(view, service):
        tasks = [task for task in view.tasks_of_service(neighbour.id) if live(task) and _may_settle(task)]
        if any(task.trial and task.trial.failing_since for task in tasks):
            continue
        if updating(neighbour) and tasks:
            return math.inf
        if any(is_step(task) or not running(task) for task in tasks):
            return math.inf
        latest = max([latest, *map(running_since, tasks)])
    return latest


def _may_settle(task: Task) -> bool:
    return not (task.backoff > 1 or task.restarts > 1 or task.waiting_for or fits_nowhere(task))


def _list_neighbours(view: View, service: Service) -> list[Service]:
    """Return its dependencies, and its stack's other services."""
    stack = stack_of(service)
    members = view.stack(stack).members(Service) if stack else []
    dependencies = filter(None, (view.service_named(entry.service) for entry in service.spec.depends_on))
    return [
        *dependencies,
        *(member for member in members if member.id != service.id and not member.spec.cron),
    ]
