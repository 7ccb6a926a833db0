"""What a task is waiting for, in words: one answer for `ps`, for commands that wait and for updates; pure."""

from __future__ import annotations

import re

from pyswarm.objects import Task, TaskState

FOR_A_PLACE = "waiting for a place: "
"""Begins the reason of an update that is held up since no node would take the next task."""
NOT_DEPLOYED = "(not deployed)"
"""Said of a dependency that there is no service of."""
_HELD_UP = re.compile(
    r"waiting for node (?P<node>\S+), which holds the volume (?P<volume>\S+): "
    r"(?P<reason>.+?)(; copy on (?P<copy>\S+))?$"
)
_COUNTDOWN = re.compile(r"(?<=restarts in )\d+ s")
_LOST = ("down", "gone", "disconnected")


def hindrance(task: Task, now: float) -> str:
    """Why the task failed, or what keeps it from getting on; "" when nothing does."""
    if task.status.err or task.status.state >= TaskState.RUNNING:
        return task.status.err
    if task.waiting_for or task.not_before <= now:
        return task.waiting_for
    crashes = f", after {task.backoff} crashes in a row" if task.backoff > 1 else ""
    return f"restarts in {task.not_before - now:.0f} s{crashes}"


def steady(text: str) -> str:
    """A text with hindrances that stays the same while they do: that a restart is a second nearer is no news."""
    return _COUNTDOWN.sub("", text)


def waits_for(task: Task, now: float) -> str:
    """The hindrance, or else what its node is at: `pulling image`."""
    busy = task.status.state in (TaskState.PREPARING, TaskState.STARTING)
    doing = task.status.message if busy and task.status.message != task.status.state.name.lower() else ""
    return hindrance(task, now) or doing


def way_out(error: str) -> str:
    """For what a task says (`TaskStatus.err`): what would let it start; "" when it does not wait for a volume."""
    said = _HELD_UP.search(error)
    if said is None:
        return ""
    node, volume, reason = said["node"], said["volume"], said["reason"]
    anew = (
        f"`pyswarm volume update --node {said['copy']} {volume}` starts it from the copy there"
        if said["copy"]
        else f"`pyswarm volume update --node NODE {volume}` starts it with what NODE has of the volume, or empty"
    )
    if reason == "gone":
        return anew
    if reason in _LOST:
        return f"let {node} come back; {anew}"
    active = (
        f"`pyswarm node update --availability active {node}`; " if reason in ("drained", "paused") else ""
    )
    return f"{active}`pyswarm volume move {volume} NODE` takes the data to another node"
