"""Shows progress while services converge: bars that are redrawn on a terminal, plain lines elsewhere.

Everything goes to standard error, so that standard output holds only the command's result (an id, JSON).
"""

import os
import shutil
import sys
from collections.abc import Generator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import TextIO

from cli.output.terminal import control
from cli.output.wrap import paragraph
from cli.reply import wants_json
from pyswarm.errors import reworded
from pyswarm.objects import TaskState
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.printable import plain
from pyswarm.remote.wait import (
    MOST_REASONS,
    NotConverged,
    Unseen,
    Wait,
    closing_lines,
    converged,
    kill_warnings,
    reason_of,
    warnings,
)
from pyswarm.rules.services.convergence.progress import Lagging, Progress, Verb
from pyswarm.status import wording
from pyswarm.status.codes import Code
lazy from pyswarm.client import Client

BAR = 30
_MIN_BAR = 10
_BESIDE_BAR = len("  [] 10/10 updated, 10 running")


async def wait(client: Client, goal: Wait, clock: Clock) -> None:
    """Show the services' progress until they have converged. Raises the same errors as `converged`."""
    with closing(open_view(sys.stderr, goal.quiet)) as view, causes_once(goal.quiet):
        await converged(client, goal, clock, view)


@contextmanager
def causes_once(quiet: bool) -> Generator[None]:
    """Keep the error of a failed wait from repeating the causes that its progress has shown."""
    try:
        yield
    except NotConverged as error:
        if quiet or wants_json() or not error.brief:
            raise
        raise reworded(error, error.brief) from error


def _warning_lines(found: Sequence[Progress]) -> list[str]:
    return [f"warning: {text}" for text in (*warnings(found), *kill_warnings(found))]


class _NewCauses:
    """Renders each cause, and each statement on how long the command waits, the first time that it appears."""

    def __init__(self, *, wrap: bool) -> None:
        self._wrap = wrap
        self._shown: set[object] = set()

    def lines(self, found: Sequence[Progress]) -> list[str]:
        lines: list[str] = []
        for progress in found:
            if progress.held_file and progress.name not in self._shown:
                self._shown.add(progress.name)
                lines += self._indented(f"{progress.name} stops first: {progress.held_file.text}", "")
        for cause in (cause for progress in found for cause in progress.causes):
            if cause.key in self._shown:
                continue
            lines += self._indented(cause.headline, "")
            for output in filter(None, (cause.detail, *cause.log)):
                lines += self._indented(output, "  | ")
            lines += self._indented(cause.remedy, "  ")
            if cause.outlook and cause.outlook not in self._shown:
                lines += self._indented(f"{cause.outlook} Ctrl-C only stops waiting.", "  ")
            self._shown |= {cause.key, cause.outlook}
        return lines

    def _indented(self, text: str, prefix: str) -> list[str]:
        if self._wrap:
            return paragraph(text, prefix, prefix).splitlines()
        return [prefix + text] if text else []


class View(Unseen):
    """The base progress display, which shows nothing. It is used for `--quiet`."""

    def close(self) -> None:
        pass


class _Lines(View):
    """A progress display for pipes, which prints each service's causes, canary phase, image transfers, long stops and
    outcome."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._causes = _NewCauses(wrap=False)
        self._printed: set[str] = set()
        self._awaited: set[str] = set()

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        for line in self._causes.lines(found):
            print(line, file=self._out, flush=True)
        for progress in found:
            if progress.phase:
                self._print_once(f"{progress.name}: {progress.phase}")
            for lag in progress.lagging[:MOST_REASONS]:
                if lag.receives_image or lag.awaits_stop:
                    self._print_once(reason_of(lag))
            if progress.verdict != "stable":
                self._awaited.add(progress.name)
            elif not waiting and progress.name in self._awaited:
                self._print_once(f"{progress.name}: {_counts(progress)}")

    def _print_once(self, line: str) -> None:
        if line not in self._printed:
            self._printed.add(line)
            print(line, file=self._out, flush=True)

    def finish(self, found: Sequence[Progress]) -> None:
        for progress in found:
            self._print_once(f"{progress.name}: {_counts(progress)}")
        for line in (*_warning_lines(found), *closing_lines(found)):
            print(line, file=self._out, flush=True)


class _Bars(View):
    """A progress display for terminals, with one bar per service that is redrawn in place below the causes."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._causes = _NewCauses(wrap=True)
        self._drawn = 0
        self._unfinished: Sequence[Progress] = ()
        control(self._out, "\x1b[?25l")

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        width, height = shutil.get_terminal_size()
        self._unfinished = found
        if causes := self._causes.lines(found):
            self._draw([*causes, ""])
            self._drawn = 0
        self._draw(block(found, waiting, width, max(height - 2, len(found))))

    def _draw(self, lines: Sequence[str]) -> None:
        up = f"\x1b[{self._drawn}A" if self._drawn else ""
        body = "".join(f"\x1b[2K{plain(line)}\n" for line in lines)
        control(self._out, f"{up}{body}\x1b[J")
        self._drawn = len(lines)

    def finish(self, found: Sequence[Progress]) -> None:
        self._unfinished = ()
        width, _ = shutil.get_terminal_size()
        lines = block(found, 0.0, width, len(found))[: len(found)]
        self._draw([*lines, *_warning_lines(found), *closing_lines(found)])

    def close(self) -> None:
        if found := self._unfinished:  # the replicas' states and countdowns would be stale
            self._draw(block(found, 0.0, shutil.get_terminal_size().columns, len(found)))
        control(self._out, "\x1b[?25h")


def open_view(out: TextIO, quiet: bool) -> View:
    if quiet:
        return View()
    terminal = out.isatty() and os.environ.get("TERM", "dumb") != "dumb"
    return _Bars(out) if terminal else _Lines(out)


def _counts(progress: Progress) -> str:
    done = f"{progress.running}/{progress.desired}"
    if progress.outdated and progress.verb == Verb.RUNNING:
        return f"{done} updated, {progress.running + progress.outdated} running"
    return f"{done} {progress.verb}"


def _state(lag: Lagging, progress: Progress) -> str:
    """Return a replica's line below its bar, without a cause that stands above the bars."""
    if lag.cause is not None and lag.cause.code == Code.RESTART_DELAY:
        return f"{lag.name}: {wording.text(replace(lag.cause, causes=()))}"
    explained = progress.causes and (lag.troubled or lag.task_state == TaskState.STARTING)
    return f"{lag.name}: {lag.state}" if explained else reason_of(lag)


def bar(done: int, desired: int, width: int = BAR) -> str:
    """Return a progress bar such as `[=====>    ]`."""
    filled = width if not desired else width * done // desired
    head = "" if filled >= width else ">"
    return "[" + ("=" * filled + head).ljust(width)[:width] + "]"


def block(found: Sequence[Progress], waiting: float, width: int, height: int) -> list[str]:
    """Return the lines of the progress display: a bar per service, the reasons why tasks are pending and, at the end,
    the countdown "Waiting N seconds to verify that tasks are stable".
    """
    name = max((len(each.name) for each in found), default=0)
    bar_width = max(_MIN_BAR, min(BAR, width - name - _BESIDE_BAR))
    lines: list[str] = []
    spare = height - len(found)
    for progress in found:
        lines.append(
            f"{progress.name.ljust(name)}  {bar(progress.running, progress.desired, bar_width)} {_counts(progress)}"[
                :width
            ]
        )
        reasons = (
            [progress.phase]
            if progress.phase
            else [_state(lag, progress) for lag in progress.lagging[:MOST_REASONS]]
        )
        reasons = reasons[: max(0, spare)]
        spare -= len(reasons)
        lines += [f"{' ' * name}    {text}"[:width] for text in reasons]
    if waiting > 0 and all(each.verdict == "stable" for each in found):
        lines.append(f"verify: Waiting {waiting:.0f} seconds to verify that tasks are stable..."[:width])
    return lines
