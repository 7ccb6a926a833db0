"""Pure functions that compute a container's state in Docker's terms.

A container is a task that has been assigned to a node. A standalone container keeps its identity across runs: its state
is that of its newest task, or `created` before the first one. A container whose node is down counts as exited, until
the node reports it again."""

from typing import Literal

from pyswarm.docker import human
from pyswarm.objects import Task, TaskState, TaskStatus, terminal
from pyswarm.status.codes import Code

State = Literal["created", "running", "paused", "restarting", "removing", "exited", "dead"]
STATES = ("created", "running", "paused", "restarting", "removing", "exited", "dead")
LIVE = ("running", "paused", "restarting")
"""The states that `ps` shows without `--all`."""


def state(task: Task | None, *, by_hand: bool = False, again: bool = False) -> State:
    """Return Docker's state for a task's container, such as `running` or `exited`.

    Set `by_hand` for a standalone container (as from `docker run`). `task` is None if such a container was never
    started. Set `again` if the container will be restarted after it exits.
    """
    if task is None:
        return "created"
    status, is_kept = task.status, by_hand or bool(task.replica_container)
    if is_lost(status):
        return "exited" if began(status) else "dead"
    if terminal(status.state):
        if again and status.state != TaskState.SHUTDOWN:
            return "restarting"
        if is_kept and task.restarts:  # it was stopped between two runs
            return "exited"
        return "exited" if began(status) else "created" if is_kept or failed_in_hook(status) else "dead"
    if status.state == TaskState.RUNNING or (status.state == TaskState.STARTING and status.started_at):
        return "paused" if status.paused else "running"
    return "restarting" if task.restarts else "created"


def failed_in_hook(status: TaskStatus) -> bool:
    """Return whether a `pre_start` or `post_start` hook has failed the task."""
    return status.reason is not None and status.reason.code == Code.HOOK_FAILED


def has_container(task: Task) -> bool:
    """Return whether the task is listed as a container. A project's container exists before its node has seen it."""
    return bool(task.status.container_id or task.replica_container)


def is_lost(status: TaskStatus) -> bool:
    """Return whether the container's node is down. If the node is only cut off, the container may still be running."""
    return bool(status.lost_at) and not terminal(status.state)


def is_up(status: TaskStatus) -> bool:
    """Return whether the task is RUNNING on a node that is not down."""
    return status.state == TaskState.RUNNING and not status.lost_at


def has_ended(status: TaskStatus) -> bool:
    """Return whether the container has exited or is lost."""
    return terminal(status.state) or is_lost(status)


def finished_at(status: TaskStatus) -> float:
    """Return when the container exited or was lost, or 0."""
    return status.lost_at or status.finished_at


def began(status: TaskStatus) -> bool:
    """Return whether the container's process was ever started."""
    return bool(status.started_at) or status.exit_code is not None


def exit_code(status: TaskStatus) -> int:
    """Return the exit code to show. As in Docker, it is 255 if the container was lost, for example in a power cut."""
    if status.exit_code is not None:
        return status.exit_code
    return 255 if status.started_at and (status.lost_at or status.state == TaskState.FAILED) else 0


def last_exit_code(task: Task | None) -> int:
    """Like `exit_code`, but a restart that has had no process yet shows the code of the run before it."""
    if task is None:
        return 0
    return exit_code(task.status) if began(task.status) else task.previous_exit_code


def health(status: TaskStatus) -> str:
    """Return the container's health, or "" if it has no health check. An exited container is `unhealthy`."""
    return "unhealthy" if status.health and has_ended(status) else status.health


def described(task: Task | None, now: float, *, by_hand: bool = False, again: bool = False) -> str:
    """Return Docker's status text for a container, such as `Up 5 minutes (healthy)` or `Exited (1) 2 hours ago`.

    Set `by_hand` for a standalone container, and `again` if the container will be restarted after it exits.
    """
    status = task.status if task is not None else TaskStatus()
    match state(task, by_hand=by_hand, again=again):
        case "running" | "paused" as what:
            return f"Up {human.duration(now - (status.started_at or status.timestamp))}{_status_suffix(status, what)}"
        case "exited":
            return f"Exited ({last_exit_code(task)}) {_ended(status, now)} ago"
        case "restarting":
            return f"Restarting ({last_exit_code(task)}) {_ended(status, now)} ago"
        case "dead":
            return "Dead"
        case _:
            return "Created"


def _status_suffix(status: TaskStatus, current: State) -> str:
    if current == "paused":
        return " (Paused)"
    return {"": "", "starting": " (health: starting)"}.get(status.health, f" ({status.health})")


def _ended(status: TaskStatus, now: float) -> str:
    return human.duration(now - (finished_at(status) or status.timestamp))


def not_started(reason: str, otherwise: int = 126) -> int:
    """Return Docker's exit code for a command that the OCI runtime could not start. `reason` is the runtime's output.

    The code is 127 if the command was not found, 126 if permission was denied, and `otherwise` for any other error.
    """
    lowered = reason.lower()
    if "not found" in lowered or "no such file" in lowered:
        return 127
    return 126 if "permission denied" in lowered else otherwise
