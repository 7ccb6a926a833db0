"""Pure functions that count a service's running and desired tasks, as shown in every list of services."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pyswarm.objects import Service, Task, TaskState
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.states import by_slot, is_job, last_made, of_service, running, wanted


@dataclass(frozen=True, slots=True)
class ServiceCounts:
    """The numbers of a service's running, desired and completed tasks. Only jobs and services that run once have
    completed tasks. A task that has completed no longer counts as desired."""

    running: int = 0
    desired: int = 0
    completed: int = 0


def count_tasks(service: Service, tasks: Sequence[Task]) -> ServiceCounts:
    """Return the counts that `service ls` shows, given the service's own tasks."""
    mode, own_tasks = service.spec.mode, of_service(service, tasks)
    up = sum(running(task) and wanted(task) for task in own_tasks)
    if is_job(service):
        completed = sum(map(_complete, own_tasks))
        left = sum(wanted(task) and not _complete(task) for task in own_tasks)
        return ServiceCounts(up, mode.max_concurrent if mode.kind == "replicated-job" else left, completed)
    completed = _done(service, own_tasks)
    requested = (
        service.replicas
        if mode.kind == "replicated"
        else sum(t.desired_state <= TaskState.RUNNING for t in own_tasks)
    )
    return ServiceCounts(up, max(0, requested - completed), completed)


def _complete(task: Task | None) -> bool:
    return task is not None and task.status.state == TaskState.COMPLETE


def _done(service: Service, tasks: Iterable[Task]) -> int:
    """Return the number of slots (replicas) whose newest task has completed successfully.

    Returns 0 if the service's restart condition is `any`. Such a service is meant to run forever, so a replica that has
    stopped counts as missing rather than completed, even if it has used up its restart attempts."""
    if service.spec.task.restart.condition == "any":
        return 0
    slots = by_slot(task for task in tasks if task.desired_state < TaskState.REMOVE)
    return sum(_complete(task) and not task.held for task in map(last_made, slots) if task is not None)


def counts_of(services: Iterable[Service], tasks: Iterable[Task]) -> dict[str, ServiceCounts]:
    """Return the counts of several services by id, given the tasks of all of them."""
    by_service = group_by(tasks, lambda task: task.service_id)
    return {each.id: count_tasks(each, by_service.get(each.id, ())) for each in services}
