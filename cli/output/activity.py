"""Shows a running build or pull on standard error: its current step, that step's last line and the elapsed time."""

import asyncio
import os
import sys
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from cli.output.terminal import control
from pyswarm.api import BuildEvent, BuildStep
from pyswarm.docker import human
from pyswarm.images.current_step import CurrentStep
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.plumbing.printable import one_line, plain

_REDRAW = 0.2
"""Seconds between redraws of the progress display."""
_CACHE_DELAY = 0.5
"""Seconds after which a silent step counts as running. A step whose cache lookup is slow starts first."""
_WORKING_INSTRUCTIONS = ("RUN", "COPY", "ADD")


@dataclass(slots=True, eq=False)
class Activity:
    """The progress of one build or pull."""

    title: str
    started: float = 0.0
    current: CurrentStep = field(default_factory=CurrentStep)

    def lines(self, seconds: float, width: int) -> list[str]:
        """Return the lines to draw, none longer than `width`."""
        minutes, rest = divmod(int(seconds), 60)
        step = _describe(self.current.step) if self.current.step else ""
        details = (f"  {text}" for text in (step, one_line(self.current.last_line)) if text)
        lines = (f"{self.title} ({minutes}:{rest:02})", *details)
        return [human.ellipsis(line, width) for line in lines]


def _describe(step: BuildStep) -> str:
    stage = f"stage {step.stage}, " if step.stage else ""
    return one_line(f"{stage}step {step.position}: {step.instruction}")


_running: list[Activity] = []
"""The builds and pulls that are currently shown on the terminal."""


def is_interactive() -> bool:
    """Return whether standard error is a terminal that can redraw lines."""
    return sys.stderr.isatty() and os.environ.get("TERM", "dumb") != "dumb"


@asynccontextmanager
async def activity(title: str, clock: Clock) -> AsyncGenerator[Callable[[str], None]]:
    """Show the progress of a pull on a terminal, and yield a function to call with each line of its output."""
    async with build_activity(title, clock) as show:
        yield lambda line: show(BuildEvent(kind="output", text=line))


@asynccontextmanager
async def build_activity(title: str, clock: Clock) -> AsyncGenerator[Callable[[BuildEvent], None]]:
    """Show the progress of a build, and yield a function to call with each of its events.

    On a terminal, the progress is redrawn in place and erased at the end. Otherwise one line is printed per
    step, prefixed with `title` while other builds or pulls are running too.
    """
    state = begin(title, clock)
    try:
        async with run_concurrently(redraw(clock)):
            yield lambda event: _show_event(state, event)
    finally:
        end(state)


def begin(title: str, clock: Clock) -> Activity:
    """Add a build or pull to the display, until `end`. It appears on a terminal while `redraw` runs."""
    _running.append(state := Activity(title, started=clock.monotonic()))
    return state


def _show_event(state: Activity, event: BuildEvent) -> None:
    if step := _piped_step(state, event):
        print(step, file=sys.stderr, flush=True)


def _piped_step(state: Activity, event: BuildEvent) -> str:
    """Update the progress, and return the line to print for the event in a pipe; "" for none."""
    state.current.update(event)
    if event.kind != "started" or event.step is None or is_interactive():
        return ""
    prefix = f"{state.title}: " if len(_running) > 1 else ""
    return f"  {prefix}{_describe(event.step)}"


class ExecutedSteps:
    """Prints to a pipe only the steps of a build that do work: no cached ones, and none such as ENV."""

    def __init__(self, state: Activity, write: Callable[[str], None]) -> None:
        self._state = state
        self._write = write
        self._undecided: str | None = None
        """The line of the newest step, until the next event tells whether it is cached."""
        self._undecided_step: BuildStep | None = None
        self._timer: asyncio.TimerHandle | None = None

    def feed(self, event: BuildEvent) -> None:
        if event.kind == "cached" and event.step == self._undecided_step:
            self._undecided = None
        self.flush()
        line = _piped_step(self._state, event)
        if line and event.step is not None and event.step.keyword in _WORKING_INSTRUCTIONS:
            self._undecided, self._undecided_step = line, event.step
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
