"""The time limits and the order for stopping tasks, on which agents, managers and clients must agree."""

from collections.abc import Collection

from pyswarm.docker.time_parsing import seconds_text
from pyswarm.objects import Reason, Task, TaskState
from pyswarm.rules.tasks.states import holds_resources, wanted
from pyswarm.specs import TaskSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

DEFAULT_GRACE = 10.0
"""Seconds between the stop signal and SIGKILL (Docker's default)."""
HOOK_TIMEOUT = 300.0
"""Seconds that each `post_start` or `pre_stop` hook may take."""
KILL_MARGIN = 10.0
"""Seconds that a node gets to kill a container and report that."""
LINGER = 10.0
"""Seconds for which a `--rm` container is kept after it exits, so that waiting clients can read its exit code."""


def configured_grace_period(spec: TaskSpec) -> float:
    period = spec.container.stop_grace_period
    return DEFAULT_GRACE if period is None else period


def grace_period(task: Task) -> float:
    """Return the seconds from the stop signal to SIGKILL. Open requests get as long before the signal."""
    return task.raised_grace_period or configured_grace_period(task.spec)


def stop_time(task: Task) -> float:
    """Return the seconds that a stop may take: for open requests, for the `pre_stop` hooks, and for the exit."""
    requests = grace_period(task) if task.proxied or task.routes else 0.0
    return requests + HOOK_TIMEOUT * len(task.spec.container.pre_stop) + grace_period(task)


def has_long_stop(task: Task) -> bool:
    """Return whether the task's settings allow its stop more time than the default."""
    return grace_period(task) > DEFAULT_GRACE or bool(task.spec.container.pre_stop)


def stop_deadline(task: Task) -> float:
    """Return when a working node has ended a task that was told to stop. That request is no later than the task's
    last change."""
    return task.meta.updated_at + stop_time(task) + KILL_MARGIN


def is_stopping(task: Task) -> bool:
    """Return whether the task was told to stop, and its container still runs on a node that is up."""
    has_started = task.status.state >= TaskState.STARTING
    return not wanted(task) and holds_resources(task) and has_started and not task.status.lost_at


def describe_finishing(task: Task, now: float) -> Reason | None:
    """Return how long a stopping task may take, if it has a long stop."""
    if not has_long_stop(task) or not is_stopping(task) or now >= stop_deadline(task):
        return None
    return reason(Code.FINISHING, limit=_format_period(stop_time(task)), task=task.id[:12])


def describe_kill(task: Task) -> Reason | None:
    """Return that a task was killed because it outlasted its grace period, if it was."""
    status, seconds = task.status, task.status.killed_after
    if status.state != TaskState.SHUTDOWN:
        return None
    return reason(Code.KILLED_AT_STOP, period=_format_period(seconds)) if seconds else None


def kill_warning(service_name: str, kill: Reason) -> str:
    """Return the line that reports a `describe_kill` result for a service."""
    return f"{service_name}: a task was {kill}"


def _format_period(seconds: float) -> str:
    """Format a period as in a Compose file: `30m`, `1m30s`."""
    return seconds_text(seconds).replace("m0s", "m").replace("h0m", "h")


def shutdown_time(tasks: Collection[Task]) -> float:
    """Return the seconds that a machine may take to stop these tasks, each after its dependents."""
    return max(
        (
            stop_time(task) + sum(stop_time(other) for other in tasks if stops_before(other, task))
            for task in tasks
        ),
        default=0.0,
    )


def stops_before(dependent: Task, task: Task) -> bool:
    """Return whether a machine that shuts down has to wait for the end of `dependent` before it stops `task`."""
    if task.service_id not in dependent.dependencies:
        return False
    have_started = {dependent.status.state, task.status.state} <= {TaskState.STARTING, TaskState.RUNNING}
    # A dependent has all of the task's dependencies and one more, unless they form a cycle. Comparing the counts
    # therefore rules out tasks that wait for each other, even if one's list is out of date.
    return have_started and len(dependent.dependencies) > len(task.dependencies)
