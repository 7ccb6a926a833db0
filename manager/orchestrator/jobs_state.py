"""Queries about a job's progress, used by jobs, cron and `depends_on`."""

from __future__ import annotations

from collections.abc import Iterable

from manager.state import View
from pyswarm.objects import Service, Task, TaskState
from pyswarm.status.tasks import is_global, iteration_of, live
from pyswarm.validation.constraints import takes_new_tasks


def due(service: Service) -> bool:
    """Return whether the current iteration should run. A cron job's iteration 0 does not."""
    return service.spec.cron is None or iteration_of(service) > 0


def tasks_of_iteration(tasks: Iterable[Task], iteration: int) -> list[Task]:
    return [t for t in tasks if (t.job_iteration or 0) == iteration and t.desired_state != TaskState.REMOVE]


def job_complete(view: View, service: Service) -> bool:
    """Return whether the current iteration has all its completions."""
    if not due(service):
        return False
    tasks = tasks_of_iteration(view.tasks_of_service(service.id), iteration_of(service))
    done = [t for t in tasks if t.status.state == TaskState.COMPLETE]
    if not is_global(service):
        return len({t.slot for t in done}) >= service.spec.mode.total_completions
    nodes = {t.node_id for t in done}
    want = [node.id for node in view.nodes() if takes_new_tasks(node, service)]
    return bool(nodes) and all(id in nodes for id in want) and not any(live(t) for t in tasks)


def busy(tasks: Iterable[Task]) -> bool:
    """Return whether any of the tasks is still live."""
    return any(live(t) for t in tasks)
