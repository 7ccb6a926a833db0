"""What keeps a task from getting on, in words, and the way out: one answer for `ps`, `why`, commands that wait and
updates; pure."""

from __future__ import annotations

import re
from collections.abc import Sequence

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


def why_ended(task: Task) -> str:
    """What a task that has ended says of it."""
    return task.status.err or task.status.message or f"exit code {task.status.exit_code}"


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


_ADVICE: Sequence[tuple[str, str]] = (
    (
        r"unauthorized|authentication required|denied",
        "The registry wants a login: pyswarm login, then deploy with --with-registry-auth.",
    ),
    (
        r"cannot (pull|resolve) image|manifest unknown|no such image|not found in any registry",
        "Is the image's name right, tag included? One of your own needs build: in the Compose file, or "
        "pyswarm image build.",
    ),
    (
        r"insufficient (?P<what>CPU|memory)",
        "Ask for less (deploy.resources.reservations), or add a node: pyswarm join-token worker.",
    ),
    (
        r"not matching node\.labels\.(?P<label>[\w.-]+) *== *(?P<value>[\w.-]+)",
        "Give a node the label: pyswarm node update --label-add {label}={value} NODE.",
    ),
    (r"not matching", "Change the placement constraint, or the nodes: pyswarm node inspect --pretty NODE."),
    (r"\d (drained|paused)", "Let a node work again: pyswarm node update --availability active NODE."),
    (r"\d (unwell|unhealthy) \(", "See what is wrong with the node: pyswarm doctor --all."),
    (r"not holding the volume", "The volume's node has to be up: pyswarm volume inspect tells which."),
    (r"host port \S+ in use", "Publish another port, or fewer replicas than there are nodes."),
    (
        r"\d (down|disconnected|not ready)",
        "Start the machines that are down: pyswarm node ls, pyswarm why NODE.",
    ),
    (r"port \S+ .*in use by", "Stop that program, or publish another port."),
    (r"OOM killed|\(137\)", "Give it more memory (deploy.resources.limits.memory), or let it use less."),
    (
        r"probe exited 127|\(127\)|executable file not found",
        "The command is not in the image: see command and healthcheck.",
    ),
    (
        r"unhealthy container",
        "Try the health check by hand (pyswarm exec TASK ...); for a slow start, a longer start_period.",
    ),
    (r"No space left|disk .* full", "Make room on the node: pyswarm system df, pyswarm system prune."),
    (r"non-zero exit", "Its log tells more: pyswarm logs {name}."),
)


def advice(trouble: str, name: str) -> str:
    """The way out of `trouble`, told by the service `name`; "" where none is known."""
    if way := way_out(trouble):
        return f"{way[:1].upper()}{way[1:]}."
    for pattern, way in _ADVICE:
        if found := re.search(pattern, trouble, re.IGNORECASE):
            return way.format_map({"name": name, **found.groupdict()})
    return ""
