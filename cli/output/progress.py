"""Shows progress while services converge: bars that are redrawn on a terminal, plain lines elsewhere.

Everything goes to standard error, so that standard output holds only the command's result (an id, JSON).
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, TextIO

from pyswarm.clock import Clock
from pyswarm.status.convergence.progress import Progress
from pyswarm.status.convergence.wait import MOST_REASONS, Wait, closing_lines, converged, reason_of
from pyswarm.status.pending_reasons import change_key

if TYPE_CHECKING:
    from pyswarm.client import Client

BAR = 30


async def wait(client: Client, goal: Wait, clock: Clock) -> None:
    """Show the services' progress until they have converged. Raises the same errors as `converged`."""
    view = open_view(sys.stderr, goal.quiet)
    try:
        await converged(client, goal, clock, view)
    finally:
        view.close()


class View:
    """The base progress display, which shows nothing. It is used for `--quiet`."""

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        del found, waiting

    def finish(self, found: Sequence[Progress]) -> None:
        del found

    def close(self) -> None:
        pass


class _Lines(View):
    """A progress display that prints a line whenever a service's status changes, but not for each tick of a
    restart countdown.
    """

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._printed: dict[str, object] = {}

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        del waiting
        for progress in found:
            text = f"{progress.name}: {_counts(progress)}"
            reasons = "; ".join(reason_of(lag) for lag in progress.lagging[:MOST_REASONS])
            reasons = progress.phase or reasons
            text += f" ({reasons})" if reasons else ""
            lagging = [
                (lag.name, lag.state, change_key(lag.cause)) for lag in progress.lagging[:MOST_REASONS]
            ]
            key = (_counts(progress), lagging, progress.phase)
            if self._printed.get(progress.name) != key:
                self._printed[progress.name] = key
                print(text, file=self._out, flush=True)

    def finish(self, found: Sequence[Progress]) -> None:
        for line in closing_lines(found):
            print(line, file=self._out, flush=True)


class _Bars(View):
    """A progress display for terminals, with one bar per service that is redrawn in place."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._drawn = 0
        self._out.write("\x1b[?25l")

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        width, height = shutil.get_terminal_size()
        lines = block(found, waiting, width, max(height - 2, len(found)))
        self._draw(lines)

    def _draw(self, lines: Sequence[str]) -> None:
        up = f"\x1b[{self._drawn}A" if self._drawn else ""
        body = "".join(f"\x1b[2K{line}\n" for line in lines)
        self._out.write(f"{up}{body}\x1b[J")
        self._out.flush()
        self._drawn = len(lines)

    def finish(self, found: Sequence[Progress]) -> None:
        width, _ = shutil.get_terminal_size()
        lines = block(found, 0.0, width, len(found))[: len(found)]
        self._draw([*lines, *closing_lines(found)])

    def close(self) -> None:
        self._out.write("\x1b[?25h")
        self._out.flush()


def open_view(out: TextIO, quiet: bool) -> View:
    if quiet:
        return View()
    terminal = out.isatty() and os.environ.get("TERM", "dumb") != "dumb"
    return _Bars(out) if terminal else _Lines(out)


def _counts(progress: Progress) -> str:
    done = f"{progress.running}/{progress.desired}"
    if progress.outdated and progress.verb == "running":
        return f"{done} updated, {progress.running + progress.outdated} running"
    return f"{done} {progress.verb}"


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
    lines: list[str] = []
    spare = height - len(found)
    for progress in found:
        lines.append(
            f"{progress.name.ljust(name)}  {bar(progress.running, progress.desired)} {_counts(progress)}"[
                :width
            ]
        )
        reasons = (
            [progress.phase]
            if progress.phase
            else [reason_of(lag) for lag in progress.lagging[:MOST_REASONS]]
        )
        reasons = reasons[: max(0, spare)]
        spare -= len(reasons)
        lines += [f"{' ' * name}    {text}"[:width] for text in reasons]
    if waiting > 0 and all(each.verdict == "stable" for each in found):
        lines.append(f"verify: Waiting {waiting:.0f} seconds to verify that tasks are stable..."[:width])
    return lines
