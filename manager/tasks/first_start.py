"""Gives a new service until its progress deadline to become healthy.

A first start often creates a database or runs migrations, for longer than the health check allows. Docker Compose
never stops such a container, so Compose files rarely set a `start_period` that covers it."""

from pyswarm.identity.workloads import HAS_FIRST_START_GRACE
from pyswarm.objects import Service, Task
from pyswarm.rules.services.convergence.progress import progress_deadline
from pyswarm.rules.tasks.states import is_job, ran_for


def deadline(service: Service) -> float | None:
    """Return `Task.first_start_deadline` for a new service's tasks. Jobs get none, and neither do `docker run` and
    `compose up`, which report an unhealthy container as soon as Docker would."""
    if is_job(service) or not HAS_FIRST_START_GRACE.holds(service.spec):
        return None
    return progress_deadline(service)


def continues(task: Task) -> bool:
    """Return whether the task is part of a first start, and has neither reached RUNNING nor missed the deadline."""
    return (
        task.first_start_deadline is not None and ran_for(task) is None and task.status.health != "unhealthy"
    )
