"""Keeps the functions that 0.4.0 offered for standalone containers. New code uses `pyswarm.workloads`."""

from __future__ import annotations

from pyswarm import workloads
from pyswarm.objects import Task


def is_standalone(task: Task) -> bool:
    return workloads.workload_of(task) is workloads.RUN


def follows_availability(task: Task) -> bool:
    return workloads.FOLLOWS_AVAILABILITY.holds(task)


def depends_on_health(task: Task) -> bool:
    return workloads.DEPENDS_ON_HEALTH.holds(task)


def stops_with_network_owner(task: Task) -> bool:
    return workloads.STOPS_WITH_NETWORK_OWNER.holds(task)
