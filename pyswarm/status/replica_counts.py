"""How many of a service's tasks run, and how many should: the numbers that every list of services shows. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pyswarm.objects import Service, Task, TaskState
from pyswarm.status.tasks import by_slot, is_job, last_made, of_service, running, wanted


@dataclass(frozen=True, slots=True)
class ServiceCounts:
    """How many of a service's tasks run, should run, and have completed (those of jobs, and of services that run
    once: what is done is not to run any more)."""

    running: int = 0
    desired: int = 0
    completed: int = 0


def count_tasks(service: Service, tasks: Sequence[Task]) -> ServiceCounts:
    """The counts that `service ls` shows, from the service's own tasks."""
    mode, mine = service.spec.mode, of_service(service, tasks)
    up = sum(running(task) and wanted(task) for task in mine)
    if is_job(service):
        completed = sum(map(_complete, mine))
        left = sum(wanted(task) and not _complete(task) for task in mine)
        return ServiceCounts(up, mode.max_concurrent if mode.kind == "replicated-job" else left, completed)
    completed = _done(service, mine)
    asked = (
        service.replicas
        if mode.kind == "replicated"
        else sum(t.desired_state <= TaskState.RUNNING for t in mine)
    )
    return ServiceCounts(up, max(0, asked - completed), completed)


def _complete(task: Task | None) -> bool:
    return task is not None and task.status.state == TaskState.COMPLETE


def _done(service: Service, tasks: Iterable[Task]) -> int:
    """The slots that were to run until they end well, and have. One that is always to run is missed, also when it has
    used up its restarts."""
    if service.spec.task.restart.condition == "any":
        return 0
    slots = by_slot(task for task in tasks if task.desired_state < TaskState.REMOVE)
    return sum(_complete(last_made(slot)) for slot in slots)


def counts_of(services: Iterable[Service], tasks: Iterable[Task]) -> dict[str, ServiceCounts]:
    """The counts of several services by id, from the tasks of all."""
    by_service: dict[str, list[Task]] = {}
    for each in tasks:
        by_service.setdefault(each.service_id, []).append(each)
    return {each.id: count_tasks(each, by_service.get(each.id, ())) for each in services}
