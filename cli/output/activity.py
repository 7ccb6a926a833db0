"""Shows a running build or pull on standard error: its current step, that step's last line and the elapsed time."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from cli.output.terminal import control
from pyswarm.clock import Clock
from pyswarm.concurrency import run_concurrently
from pyswarm.images.build_lines import CACHED, STAGE_END, Heading, parse_heading
from pyswarm.printable import one_line, plain

_REDRAW = 0.2
"""Seconds between redraws of the progress display."""
_CACHE_DELAY = 0.5
"""Seconds after which a silent step counts as running. The line that reports a cached step comes at once."""
_WORKING_INSTRUCTIONS = ("RUN", "COPY", "ADD")


@dataclass(slots=True, eq=False)
class Activity:
    """The progress of one build or pull, parsed from its output."""

    title: str
    step: str = ""
    last_line: str = ""
    started: float = 0.0
    _seen: set[Heading] = field(default_factory=set[Heading])

    def feed(self, line: str) -> bool:
        """Update the progress from one line of output. Returns whether the line starts a new step."""
        line = one_line(line)
        heading = parse_heading(line)
        if heading is None:
            if line and not STAGE_END.fullmatch(line):
                self.last_line = line
            return False
        stage = f"stage {heading.stage}, " if heading.stage else ""
        self.step, self.last_line = f"{stage}step {heading.position}: {heading.instruction}", ""
        is_new = heading not in self._seen
        self._seen.add(heading)
        return is_new

    def lines(self, seconds: float, width: int) -> list[str]:
        """Return the lines to draw, none longer than `width`."""
        minutes, rest = divmod(int(seconds), 60)
        details = (f"  {text}" for text in (self.step, self.last_line) if text)
        lines = (f"{self.title} ({minutes}:{rest:02})", *details)
        return [line if len(line) <= width else f"{line[: width - 1]}…" for line in lines]


_running: list[Activity] = []
"""The builds and pulls that are currently shown on the terminal."""


def is_interactive() -> bool:
    """Return whether standard error is a terminal that can redraw lines."""
    return sys.stderr.isatty() and os.environ.get("TERM", "dumb") != "dumb"


@asynccontextmanager
async def activity(title: str, clock: Clock) -> AsyncGenerator[Callable[[str], None]]:
    """Show the progress of a build or pull, and yield a function to call with each line of its output.

    On a terminal, the progress is redrawn in place and erased at the end. Otherwise one line is printed per
    step, prefixed with `title` while other builds or pulls are running too.
    """
    state = begin(title, clock)
    try:
        async with run_concurrently(redraw(clock)):
            yield lambda line: show_line(state, line)
    finally:
        end(state)


def begin(title: str, clock: Clock) -> Activity:
    """Add a build or pull to the display, until `end`. It appears on a terminal while `redraw` runs."""
    _running.append(state := Activity(title, started=clock.monotonic()))
    return state


def show_line(state: Activity, line: str) -> None:
    if step := piped_step(state, line):
        print(step, file=sys.stderr, flush=True)


def piped_step(state: Activity, line: str) -> str:
    """Update the progress from one line of output, and return the line to print for it in a pipe; "" for none."""
    if not state.feed(line) or is_interactive():
        return ""
    prefix = f"{state.title}: " if len(_running) > 1 else ""
    return f"  {prefix}{state.step}"


class ExecutedSteps:
    """Prints to a pipe only the steps of a build that do work: no cached ones, and none such as ENV."""

    def __init__(self, state: Activity, write: Callable[[str], None]) -> None:
        self._state = state
        self._write = write
        self._undecided: str | None = None
        """The newest step, until the next line tells whether it is cached."""
        self._timer: asyncio.TimerHandle | None = None

    def feed(self, line: str) -> None:
        if line.startswith(CACHED):
            self._undecided = None
        self.flush()
        step, heading = piped_step(self._state, line), parse_heading(line)
        if step and heading and heading.instruction.upper().startswith(_WORKING_INSTRUCTIONS):
            self._undecided = step
            self._timer = asyncio.get_running_loop().call_later(_CACHE_DELAY, self.flush)

    def flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._undecided is not None:
            self._write(self._undecided)
        self._undecided = self._timer = None


def end(state: Activity) -> None:
    _running.remove(state)
    if is_interactive():
        _draw([])


async def redraw(clock: Clock) -> None:
    """Keep the running builds and pulls up to date on a terminal, until cancelled."""
    while is_interactive():
        if _running:
            width = os.get_terminal_size(sys.stderr.fileno()).columns or 80
            now = clock.monotonic()
            _draw([line for state in _running for line in state.lines(now - state.started, width)])
        await asyncio.sleep(_REDRAW)


def _draw(lines: list[str]) -> None:
    """Redraw the screen below the cursor with `lines`, and move the cursor back to where it was.

    Line wrapping is turned off while drawing, because a line with wide characters may not fit.
    """
    cursor_up = f"\x1b[{len(lines)}A" if lines else ""
    body = "".join(f"{plain(line)}\x1b[K\n" for line in lines)
    control(sys.stderr, f"\r\x1b[?7l{body}\x1b[J{cursor_up}\x1b[?7h")
