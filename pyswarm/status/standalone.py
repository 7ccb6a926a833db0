"""Defines where the lifecycle of a standalone container differs from that of a Swarm task. Does no I/O.

A container from `docker run` or `docker compose up` is stored as a service with one task, but follows dockerd's rules.
The managers and the agent call these functions instead of testing for such a container themselves."""

from __future__ import annotations

from pyswarm.objects import Task


def is_standalone(task: Task) -> bool:
    return bool(task.layer)


def follows_availability(task: Task) -> bool:
    """Return whether draining or pausing the task's node affects it. Availability applies only to Swarm tasks."""
    return not is_standalone(task)


def depends_on_health(task: Task) -> bool:
    """Return whether the task gets traffic only while it is healthy, and is stopped when it turns unhealthy.

    This holds for a service's tasks, but not for a standalone container (`docker run`). As with dockerd, such a
    container's health is only reported, and its health checks continue, so that it can recover."""
    return not is_standalone(task)


def stops_with_network_owner(task: Task) -> bool:
    """Return whether the task is stopped when the container whose network it shares exits."""
    return not is_standalone(task)
