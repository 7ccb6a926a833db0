"""Recognizes steps: the services that others await with `service_completed_successfully`. Does no I/O."""

from collections.abc import Callable, Iterable, Sequence

from pyswarm.objects import Task, TaskState, alive
from pyswarm.specs import ServiceSpec


def find_steps(specs: Iterable[ServiceSpec]) -> set[str]:
    """Return the names of the services whose completion one of these services awaits."""
    return {
        dependency.service
        for spec in specs
        for dependency in spec.depends_on
        if dependency.condition == "service_completed_successfully"
    }


def find_completion(slot: Sequence[Task], is_current: Callable[[Task], bool]) -> Task | None:
    """Return the task with which a step's slot has completed in its current version. `slot` is newest first.

    With `restart: always`, a step runs again and again. Its last finished run then counts."""
    task = slot[0]
    if task.restarts and alive(task.status.state) and is_current(task):
        task = next((earlier for earlier in slot if not alive(earlier.status.state)), task)
    return task if task.status.state == TaskState.COMPLETE and is_current(task) else None
