"""The time limits and the order for stopping tasks, on which agents, managers and clients must agree."""

from __future__ import annotations

from pyswarm.objects import Task, TaskState
from pyswarm.specs import ServiceSpec, TaskSpec

DEFAULT_GRACE = 10.0
"""Seconds between the stop signal and SIGKILL (Docker's default)."""
LINGER = 10.0
"""Seconds for which a `--rm` container is kept after it exits, so that waiting clients can read its exit code."""


def grace_period(spec: TaskSpec) -> float:
    """Return the seconds from the stop signal to SIGKILL. Open requests get as long before the signal."""
    period = spec.container.stop_grace_period
    return DEFAULT_GRACE if period is None else period


def stop_time(spec: TaskSpec, *, proxied: bool) -> float:
    """Return the seconds that a task may take to finish its requests, if it is `proxied`, and then to exit."""
    return grace_period(spec) * (2 if proxied else 1)


def drain_allowance(*specs: ServiceSpec | None) -> float:
    """Return the seconds that deadlines add for an old task, of any of these specs, that has open requests."""
    return max((grace_period(spec.task) for spec in specs if spec and spec.domains), default=0.0)


def stops_before(dependent: Task, task: Task) -> bool:
    """Return whether a machine that shuts down has to wait for the end of `dependent` before it stops `task`."""
    if task.service_id not in dependent.dependencies:
        return False
    have_started = {dependent.status.state, task.status.state} <= {TaskState.STARTING, TaskState.RUNNING}
    # A dependent has all of the task's dependencies and one more, unless they form a cycle. Comparing the counts
    # therefore rules out tasks that wait for each other, even if one's list is out of date.
    return have_started and len(dependent.dependencies) > len(task.dependencies)
