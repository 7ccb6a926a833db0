"""Find out what keeps a task from running. `ps`, `why`, the web UI and commands that wait all use this module."""

from pyswarm.objects import Reason, Task, TaskState
from pyswarm.rules.tasks.states import in_preflight
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_error, task_waiting

SLOW_STEP = 2.0
"""Seconds after which a preparation step, such as a pull, is shown with its elapsed time."""


def blocking_reason(task: Task, now: float) -> Reason | None:
    """Return why the task failed or cannot start yet; None if nothing holds it back."""
    if in_preflight(task):
        return task_waiting(task)
    if task.status.err or task.status.state >= TaskState.RUNNING:
        return task_error(task.status)
    if task.waiting_for or task.not_before <= now:
        return task_waiting(task)
    return restart_delay(task, now)


def restart_delay(task: Task, now: float, cause: Reason | None = None) -> Reason:
    """Return the `Reason` that says that a task is waiting for its restart delay to pass. `cause` is why the previous
    task failed."""
    failures = task.backoff if task.backoff > 1 else ""
    return reason(Code.RESTART_DELAY, cause, countdown=f"{task.not_before - now:.0f}", failures=failures)


def current_step(task: Task) -> str:
    """Return the step that the task's node is working on, such as pulling the image, or "" if it reports none."""
    status = task.status
    busy = status.state in (TaskState.PREPARING, TaskState.STARTING)
    return status.message if busy and status.message != status.state.name.lower() else ""


def pending_reason(task: Task, now: float) -> Reason | None:
    """Return what holds the task back, or else the step that its node is working on, such as pulling the image."""
    status = task.status
    step = current_step(task)
    seconds = now - status.timestamp if status.state == TaskState.PREPARING and status.timestamp else 0.0
    elapsed = f"{seconds:.0f}" if seconds >= SLOW_STEP else ""
    return blocking_reason(task, now) or (
        reason(Code.IN_PROGRESS, step=step, elapsed=elapsed) if step else None
    )


def end_reason(task: Task) -> Reason:
    """Return why a finished task stopped."""
    status = task.status
    return task_error(status) or reason(Code.STOPPED, message=status.message, exit_code=status.exit_code)


def change_key(found: Reason | None) -> tuple[object, ...]:
    """Return a value that changes when the reason does, ignoring countdowns and elapsed times."""
    return tuple(
        (
            each.code,
            *(argument for argument in each.arguments if argument.name not in ("countdown", "elapsed")),
        )
        for each in (found.walk() if found is not None else ())
    )
