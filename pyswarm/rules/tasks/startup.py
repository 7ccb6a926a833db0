"""Finds the tasks that are simply starting, that their check must not stop, or whose check cannot run. Does no I/O.

A start may import or migrate data for any length of time, and many images do not resume such work: the next task finds
a data directory, skips the import and serves what is there."""

from enum import StrEnum

from pyswarm.docker import human
from pyswarm.identity.workloads import (
    DEPENDS_ON_HEALTH,
    FINISHES_START_WITH_DATA,
    OUTLIVES_FAILED_CHECKS,
    OUTLIVES_SLOW_CHECKS,
)
from pyswarm.objects import Reason, Task, TaskState
from pyswarm.rules.data.mounts import may_hold_data
from pyswarm.rules.tasks.restarts import is_last_attempt, is_step, may_be_step
from pyswarm.rules.tasks.states import running, wanted
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_error

USUAL_START = 90.0
"""Seconds that an application may take to get ready before users are told to look for a fault."""
_CLOSED_PORT = (
    Code.NOT_LISTENING,
    Code.LISTENS_ON_OTHER_PORT,
    Code.LISTENS_ON_OTHER_ADDRESS,
    Code.NOT_SERVING_TLS,
)


class Mistake(StrEnum):
    """The argument `mistake` of a closed port's reason. Either value ends the wait for the task."""

    LIKELY = "likely"
    """The server may be a temporary one, during an import of data."""
    CERTAIN = "certain"
    """The task serves on another port, so its start is over."""


def starting(task: Task) -> bool:
    """Return whether the task's container runs and is meant to, but is not ready yet."""
    return wanted(task) and task.status.state == TaskState.STARTING and bool(task.status.started_at)


def find_mistake(task: Task) -> Reason | None:
    """Return the error of a starting task whose node has concluded that it will not open its domain's port."""
    error = task_error(task.status) if starting(task) else None
    return error if error is not None and error.argument("mistake") else None


def is_warming_up(task: Task, now: float) -> bool:
    """Return whether the task has started so recently that closed ports and failed checks are no sign of a fault.

    Other open ports prove nothing: an entrypoint may first start sshd, or a temporary server on loopback."""
    if not starting(task) or now - task.status.started_at >= USUAL_START or find_mistake(task):
        return False
    error = task_error(task.status)
    return error is None or error.code in (*_CLOSED_PORT, Code.CHECK_FAILS)


def port_wait(task: Task, now: float) -> Reason | None:
    """Return the step to show instead of a closed port's or failed route check's error while the task is warming up."""
    error = task_error(task.status)
    if error is None or not is_warming_up(task, now):
        return None
    if error.code == Code.CHECK_FAILS:
        return reason(Code.IN_PROGRESS, step=f"waiting for it to serve: {error}")
    return reason(Code.IN_PROGRESS, step=f"waiting for port {error.argument('port')}")


def has_unlimited_start(task: Task) -> bool:
    """Return whether the task may take any time to become healthy. Its status must list the image's volumes."""
    return FINISHES_START_WITH_DATA.holds(task) and may_hold_data(task)


def outlives_slow_checks(task: Task) -> bool:
    """Return whether checks that only time out leave the task running, with its traffic.

    A busy node makes checks slow. No other task could serve instead, and a restart would only add to the load."""
    return OUTLIVES_SLOW_CHECKS.holds(task) and task.only_replica and may_hold_data(task)


def runs_with_slow_checks(task: Task) -> bool:
    """Return whether the task's node has left it running because its checks only time out."""
    error = task_error(task.status)
    return error is not None and error.code == Code.HEALTH_CHECK_TIMES_OUT


def outlives_failed_checks(task: Task) -> bool:
    """Return whether the task's health check never stops it."""
    if not OUTLIVES_FAILED_CHECKS.holds(task):
        return False
    return not DEPENDS_ON_HEALTH.holds(task) or is_step(task) or is_last_attempt(task)


def may_stay_starting(task: Task) -> bool:
    """Return whether failed checks do not count until the task has been healthy.

    A step often shares a server's image, and with it a `HEALTHCHECK` that the step can never pass."""
    if not (DEPENDS_ON_HEALTH.holds(task) and OUTLIVES_FAILED_CHECKS.holds(task)):
        return has_unlimited_start(task)
    return has_unlimited_start(task) or may_be_step(task) or outlives_failed_checks(task)


def runs_unhealthy(task: Task) -> bool:
    """Return whether the task has turned unhealthy, and is left running."""
    unhealthy = wanted(task) and running(task) and task.status.health == "unhealthy"
    return unhealthy and (outlives_failed_checks(task) or runs_with_slow_checks(task))


def blocks_rollback(task: Task) -> bool:
    """Return whether an automatic rollback could interrupt the task's work on its data.

    A task that replaces a failed one does not count. Otherwise a version that keeps crashing would escape its rollback.
    """
    retry = task.backoff > 0 or task.rollout == "failed"
    mistake = find_mistake(task)
    has_started = mistake is not None and mistake.argument("mistake") == Mistake.CERTAIN
    return starting(task) and has_unlimited_start(task) and not retry and not has_started


def failing_check(task: Task) -> Reason | None:
    """Return the last failure of a starting task's health check, unless the task is still in its start period.
    The arguments `starting` and `limit` say that the task may yet pass, and how long it may take."""
    check = task.status.failed_check
    if not starting(task) or check is None or check.text != task.status.message:
        return None
    failed = check.find(Code.UNHEALTHY)
    deadline = task.first_start_deadline
    return failed and reason(
        Code.UNHEALTHY,
        output=failed.argument("output"),
        starting="unlimited" if may_stay_starting(task) or deadline == 0 else "limited",
        limit=human.duration(deadline).lower() if deadline else "",
    )


def missing_check(task: Task) -> Reason | None:
    """Return the error of a starting task whose health check's program is not in the container."""
    error = task_error(task.status) if starting(task) else None
    return error and error.find(Code.HEALTH_CHECK_NOT_FOUND)
