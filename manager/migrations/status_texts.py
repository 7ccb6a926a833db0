"""Parses the status texts of releases up to 0.2.0, which recorded no reason codes.

The patterns match the texts of those releases, so they must not change when those in `pyswarm.status.wording` do."""

import re
from collections.abc import Callable, Sequence

from pyswarm.objects import Argument, Reason
from pyswarm.status import external
from pyswarm.status.codes import Code

_Parser = Callable[[str], Reason]
_Patterns = Sequence[tuple[Code, str]]


def _reason(code: Code, text: str, *causes: Reason, **arguments: str | None) -> Reason:
    named = tuple(Argument(name=name, value=value) for name, value in sorted(arguments.items()) if value)
    return Reason(code=code.value, arguments=named, causes=causes, text=text)


def other(text: str) -> Reason:
    """Return a generic error `Reason` for a status message that matches no known pattern. Such a reason is only
    displayed; no program logic depends on it."""
    return _reason(Code.ERROR, text, detail=text)


def _match(text: str, patterns: _Patterns, parse_cause: _Parser = other) -> Reason | None:
    """Return the reason for the first pattern that matches the whole text, or None. The pattern's named groups become
    the reason's arguments, except the group `cause`, which `parse_cause` turns into a nested reason."""
    for code, pattern in patterns:
        if found := re.fullmatch(pattern, text, re.DOTALL):
            arguments = found.groupdict()
            cause = arguments.pop("cause", None)
            return _reason(code, text, *([parse_cause(cause)] if cause else []), **arguments)
    return None


# ---------------------------------------------------------------------------------------------- tasks

_REFUSALS: _Patterns = (
    (Code.NODE_NOT_READY, "not ready"),
    (Code.NODE_DOWN, "down"),
    (Code.NODE_DISCONNECTED, "disconnected"),
    (Code.NODE_GONE, "gone"),
    (Code.NODE_PAUSED, "paused"),
    (Code.NODE_DRAINED, "drained"),
    (Code.NODE_UNHEALTHY, r"unwell \((?P<check>.*)\)"),
    (Code.CONSTRAINT_UNMET, r"not matching:? (?P<constraint>.*)"),
    (Code.VOLUME_ELSEWHERE, r"not holding the volume (?P<volume>.*)"),
    (Code.INSUFFICIENT_CPU, "insufficient CPU"),
    (Code.INSUFFICIENT_MEMORY, "insufficient memory"),
    (Code.HOST_PORT_IN_USE, r"host port (?P<port>\S+) in use"),
)
_TASK_ERRORS: _Patterns = (
    (
        Code.WAITING_FOR_VOLUME_NODE,
        r"waiting for node (?P<node>\S+), which holds the volume (?P<volume>\S+): (?P<cause>.+?)"
        r"(?:; copy on (?P<copy>\S+))?",
    ),
    (Code.WAITING_FOR_VOLUME_RESTORE, r"waiting for the volume (?P<volume>\S+), which comes from its backup"),
    (Code.WAITING_FOR_VOLUME_MOVE, r"waiting for the volume (?P<volume>\S+), which .*"),
    (Code.OOM_KILLED, r"task: non-zero exit \((?P<exit_code>-?\d+)\): OOM killed"),
    (Code.EXITED, r"task: non-zero exit \((?P<exit_code>-?\d+)\)"),
    (
        Code.UNHEALTHY,
        r"task: unhealthy container(?: \(probe exited (?P<exit_code>-?\d+)\))?(?:: (?P<output>.*))?",
    ),
    (Code.CONTAINER_LOST, r"task: the container is gone \(the node was restarted\)"),
    (Code.HOOK_FAILED, r"task: (?P<detail>post_start\[.*)"),
    (
        Code.BIND_SOURCE_MISSING,
        r'(?P<detail>mounts\[\d+\]: invalid mount config for type "bind": [^:]* does not exist: (?P<source>.*))',
    ),
    (Code.PORT_IN_USE, r"(?P<detail>port \S+ of this node is in use by .*)"),
)
_NO_NODE = re.compile(r"no suitable node(?: \((?:\d+ nodes?: (?P<refusals>.*)|.*)\))?", re.DOTALL)
_PULL = re.compile(r"cannot (pull|resolve) image|no such image|registry \S+ ", re.IGNORECASE)


def _refusal(text: str) -> Reason:
    return _match(text, _REFUSALS) or other(text)


def task_error(text: str) -> Reason:
    if found := _NO_NODE.fullmatch(text):
        refusals = re.split(r"(?:^|, )\d+ ", found["refusals"] or "")[1:]
        return _reason(Code.NO_SUITABLE_NODE, text, *map(_refusal, refusals))
    if known := _match(text, _TASK_ERRORS, _refusal):
        return known
    return _reason(
        external.pull_error(text) if _PULL.match(text) else external.start_error(text), text, detail=text
    )


_DEPENDENCIES: _Patterns = (
    (Code.DEPENDENCY_NOT_DEPLOYED, r"(?P<service>\S+) \(not deployed\)"),
    (Code.DEPENDENCY_UNMET, r"(?P<service>\S+) \((?P<condition>.*)\)"),
)


def dependencies(text: str) -> Reason:
    parts = text.removeprefix("waiting for ").split(", ")
    causes = (_match(part, _DEPENDENCIES) or other(part) for part in parts)
    return _reason(Code.WAITING_FOR_DEPENDENCIES, text, *causes)


# ---------------------------------------------------------------------------------------------- updates

_UPDATES: _Patterns = (
    (Code.UPDATING, r"update in progress(?: \((?P<cause>.*)\))?"),
    (Code.UPDATE_COMPLETED, "update completed"),
    (Code.UPDATE_PAUSED, "update paused due to (?P<cause>.*)"),
    (Code.UPDATE_ROLLED_BACK, "update rolled back due to (?P<cause>.*)"),
    (Code.ROLLBACK_REQUESTED, "manually requested rollback"),
    (Code.ROLLING_BACK, "rollback in progress"),
    (Code.ROLLBACK_COMPLETED, "rollback completed"),
    (Code.ROLLBACK_PAUSED, "rollback paused due to (?P<cause>.*)"),
    (Code.TASK_FAILED, r"failure or early termination of task (?P<task>[^\s:]+)(?:: (?P<cause>.*))?"),
    (Code.TASK_STUCK, r"task (?P<task>\S+) is (?P<state>\w+)(?: \((?P<cause>.*)\))?"),
    (Code.NO_PROGRESS, r"no progress for (?P<seconds>\S+) s: (?P<cause>.*)"),
    (Code.NO_CAPACITY, "waiting for a place: (?P<cause>.*)"),
)
_STOP_FIRST = " (stop-first: "
_MAX_DEPTH = 4
"""The maximum depth to which nested causes are parsed in an update's message. Text that is nested deeper is a task's
own output, which could imitate pyswarm's messages."""


def update(text: str, depth: int = 0) -> Reason:
    found = _match(text, _UPDATES, lambda cause: update(cause, depth + 1)) if depth < _MAX_DEPTH else None
    if found is not None:
        return found
    if re.match(r"waiting for \S+ \(", text):
        return dependencies(text)
    return task_error(text)


def split_update(message: str) -> tuple[str, Reason | None]:
    """Return the text of an update's state, and the reason why the update stops old tasks first, if it does."""
    text, mark, note = message.partition(_STOP_FIRST)
    return text, _reason(Code.STOP_FIRST, mark + note, task_error(note.removesuffix(")"))) if mark else None


# ---------------------------------------------------------------------------------------------- volumes


def move_failure(text: str) -> Reason:
    return _match(text, ((Code.MOVE_FAILED, r"volume (?P<volume>\S+): (?P<detail>.*)"),)) or other(text)


def copy_failure(text: str) -> Reason:
    missing = r"(?P<count>\d+) of its copies (?:is|are) missing: no other node can take its services"
    return _match(text, ((Code.COPIES_MISSING, missing),)) or _reason(Code.COPY_FAILED, text, detail=text)


def backup_failure(text: str) -> Reason:
    return _reason(Code.BACKUP_FAILED, text, detail=text)
