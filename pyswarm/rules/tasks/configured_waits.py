"""Finds the waits that a user has configured. No deadline counts them, except the user's own `--timeout`."""

from collections.abc import Iterable

from pyswarm.objects import Task, TaskState
from pyswarm.rules.tasks.states import ended_at, live, running
from pyswarm.rules.tasks.stopping import is_stopping, stop_deadline


def waits_end(tasks: Iterable[Task]) -> float:
    """Return when the tasks' last stop, restart delay or health check's start period has ended or will end at the
    latest; 0 if they have had none. A deadline counts from then."""
    return max(map(_wait_end, tasks), default=0.0)


def _wait_end(task: Task) -> float:
    status = task.status
    if is_stopping(task):
        return stop_deadline(task)
    if status.state == TaskState.SHUTDOWN and (status.started_at or status.running_since):
        return ended_at(task)
    # Later restarts do not count, or a crash loop would put off every deadline for ever.
    if not live(task) or running(task) or task.restarts > 1:
        return 0.0
    check = task.spec.container.healthcheck
    if status.started_at and check is not None and check.start_period:
        return status.started_at + check.start_period
    return task.not_before
