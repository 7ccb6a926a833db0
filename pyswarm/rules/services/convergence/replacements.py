"""Decides whether the replicas that leave a node serve in their new places. Does no I/O."""

from dataclasses import dataclass
from enum import Enum, auto

from pyswarm.identity.workloads import FOLLOWS_AVAILABILITY
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.services.convergence.progress import monitor
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.rules.tasks.states import (
    SELF_ENDED,
    is_global,
    is_job,
    live,
    ran_for,
    running,
    running_since,
)


class ReplacementState(Enum):
    SERVING = auto()
    STARTING = auto()
    BLOCKED = auto()
    """It has nowhere to go, or depends on a service that does not start. Waiting would not help."""
    WAS_BROKEN = auto()
    """It did not work on the old node either."""
    FAILED = auto()
    """It does not serve by its service's progress deadline, or is not restarted."""


@dataclass(frozen=True, slots=True)
class Replacement:
    replica: str
    """A name such as `web.2`."""
    state: ReplacementState
    cause: str = ""
    """Why it does not serve, if that is known."""
    awaits_dependency: bool = False


def moves_with_drain(service: Service) -> bool:
    """Return whether a drain replaces the service's tasks on other nodes."""
    is_ending = service.pending_delete or service.spec.stopped
    return FOLLOWS_AVAILABILITY.holds(service.spec) and not (
        is_ending or is_global(service) or is_job(service)
    )


def serves(task: Task) -> bool:
    return live(task) and running(task) and task.status.health != "unhealthy"


def has_taken_over(task: Task, service: Service, now: float) -> bool:
    """Return whether a replacement has proved that the replica works in its new place."""
    if serves(task):
        return now - running_since(task) >= monitor(service)
    # What happens to a replica after it has worked in its new place has nothing to do with the old node.
    has_ended = task.status.state > TaskState.RUNNING
    return task.status.state == TaskState.COMPLETE or (has_ended and (ran_for(task) or 0.0) >= STABLE)


def worked(old: Task, service: Service) -> bool:
    """Return whether the task served until the drain stopped it."""
    if not running_since(old) or old.status.health == "unhealthy":
        return False
    between_crashes = old.backoff > 0 and not running(old) and (ran_for(old) or 0.0) < monitor(service)
    return old.status.state not in SELF_ENDED and not between_crashes
