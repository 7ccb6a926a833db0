"""A build's events as lines of text: for users, and for releases before 0.9.0, which exchange nothing else.

Those releases read the lines, so their form is fixed. A line without such a form belongs to the step of the last
heading. Stages run at the same time, so a step's heading is repeated whenever the output returns to that step.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pyswarm.api import BuildEvent, BuildStep, NodeReply
from pyswarm.api.node_commands import RED
from pyswarm.printable import one_line

CACHED = "--> Using cache"
_STAGE_END = re.compile(r"\[(\d+/\d+)\] DONE")
_HEADING = re.compile(r"(?:\[(\d+/\d+)\] )?STEP (\d+/\d+): (.*)")
_EXITED = re.compile(r'building at STEP "RUN .*": (exit status (\d+).*)', re.DOTALL)
_MISSING_SOURCE = re.compile(r'building at STEP "(?:COPY|ADD) .*": /(.*) does not exist, or is excluded')
_START = 200
"""The number of characters at the start of a line that decide whether it has one of the fixed forms."""


def format_heading(step: BuildStep) -> str:
    """Return a line such as `[1/2] STEP 3/5: RUN make`."""
    prefix = f"[{step.stage}] " if step.stage else ""
    return f"{prefix}STEP {step.position}: {step.instruction}"


class BuildText:
    """Turns the events of one build into lines."""

    def __init__(self, *, for_older_reader: bool = False) -> None:
        self._for_older_reader = for_older_reader
        self._shown: BuildStep | None = None
        self._running: dict[int, BuildStep] = {}

    def format(self, event: BuildEvent) -> Sequence[str]:
        step = event.step
        if step is None:
            return self._format_output(event) if event.kind == "output" else []
        match event.kind:
            case "started":
                self._running[step.id] = step
                return self._turn_to(step)
            case "output":
                return [*self._turn_to(step), *self._format_output(event)]
            case "cached":
                self._running.pop(step.id, None)
                return [*self._turn_to(step), CACHED]
            case "done":
                self._running.pop(step.id, None)
            case "stage_done":
                # The last heading should name a step that the build waits for.
                waited_for = next(reversed(self._running.values()), None)
                return [f"[{step.stage}] DONE", *(self._turn_to(waited_for) if waited_for else ())]
            case "failed":
                return self._turn_to(step)
        return []

    def _turn_to(self, step: BuildStep) -> Sequence[str]:
        if step == self._shown:
            return []
        self._shown = step
        return [format_heading(step)]

    def _format_output(self, event: BuildEvent) -> Sequence[str]:
        lines = event.text.split("\n")
        if not self._for_older_reader:
            return lines
        mark = RED if event.is_error else ""
        return [f"{mark}| {line}" if _has_fixed_form(line) else mark + line for line in lines]


def _has_fixed_form(output: str) -> bool:
    line = one_line(output[:_START])  # some readers clean a line before they match it
    return bool(_HEADING.match(line) or _STAGE_END.fullmatch(line) or line.startswith(CACHED))


class EventReader:
    """Gets the events of one build from its node's replies, whichever release the node runs."""

    def __init__(self) -> None:
        self._steps: dict[str, BuildStep] = {}
        """The latest step of each stage."""
        self._current: BuildStep | None = None
        self._count = 0

    def read(self, reply: NodeReply) -> Sequence[BuildEvent]:
        if reply.kind == "progress":
            return list(self.read_older_line(reply.text))
        if reply.kind == "error" and self._current is not None:
            return [_read_older_error(self._current, reply.text)]
        return reply.events

    def read_older_line(self, line: str) -> Iterator[BuildEvent]:
        """Yield the events that a line of an older agent's or leader's text stands for."""
        if heading := _HEADING.match(line):
            step = BuildStep(stage=heading[1] or "", position=heading[2], instruction=heading[3])
            previous = self._steps.get(step.stage)
            if previous is not None and replace(step, id=previous.id) == previous:
                self._current = previous
                return
            if previous is not None:
                yield BuildEvent(kind="done", step=previous)
            self._count += 1
            self._current = self._steps[step.stage] = replace(step, id=self._count)
            yield BuildEvent(kind="started", step=self._current)
        elif (end := _STAGE_END.fullmatch(line)) and end[1] in self._steps:
            yield BuildEvent(kind="done", step=self._steps[end[1]])
            yield BuildEvent(kind="stage_done", step=self._steps[end[1]])
        elif line.startswith(CACHED) and self._current is not None:
            yield BuildEvent(kind="cached", step=self._current)
        else:
            text = line.removeprefix(RED)
            yield BuildEvent(kind="output", step=self._current, text=text, is_error=text != line)


def _read_older_error(step: BuildStep, error: str) -> BuildEvent:
    if exited := _EXITED.search(error):
        return BuildEvent(kind="failed", step=step, text=exited[1], exit_code=int(exited[2]))
    missing = _MISSING_SOURCE.search(error)
    return BuildEvent(kind="failed", step=step, text=error, missing_source=missing[1] if missing else "")
