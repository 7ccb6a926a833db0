"""Shows the current step of a long command, and the time that it has taken so far."""

import asyncio
import shutil
import sys
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import TextIO

from cli.output.terminal import control
from pyswarm.errors import Disconnected, Unreachable
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.plumbing.printable import plain
from pyswarm.transport.meter import TransferMeter

REPEAT = 10.0
"""The least seconds between two lines about the same step, if the output is not a terminal."""


class StatusLine:
    """Shows the current step of a long-running command.

    On a terminal, it redraws a single line every second. If the output is not a terminal, it prints one line per step.
    """

    def __init__(self, out: TextIO, clock: Clock) -> None:
        self._out = out
        self._clock = clock
        self._terminal = out.isatty()
        self._started_at = clock.monotonic()
        self._step = self._amount = ""
        self._drawn_at = self._started_at

    def show(self, step: str, amount: str = "") -> None:
        """`amount` says how far the step has come, and may change often."""
        due = self._terminal or not self._amount or self._clock.monotonic() - self._drawn_at >= REPEAT
        if step != self._step or (amount != self._amount and due):
            self._step, self._amount = step, amount
            self._draw()

    def show_amount(self, amount: str) -> None:
        self.show(self._step, amount)

    def clear(self) -> None:
        """Remove the line, before other output is printed."""
        if self._terminal and self._step:
            control(self._out, "\r\x1b[K")
        self._step = ""

    @asynccontextmanager
    async def ticking(self) -> AsyncGenerator[None]:
        """Keep the elapsed time current during the block, and remove the line after it."""
        try:
            async with run_concurrently(self.tick()):
                yield
        finally:
            self.clear()

    async def tick(self) -> None:
        """Keep the elapsed time current, until cancelled."""
        while True:
            await asyncio.sleep(1)
            if self._terminal and self._step:
                self._draw()

    def _draw(self) -> None:
        self._drawn_at = self._clock.monotonic()
        minutes, seconds = divmod(int(self._drawn_at - self._started_at), 60)
        line = plain(f"[{minutes}:{seconds:02}] {self._step} {self._amount}").rstrip()
        width = shutil.get_terminal_size().columns - 1
        control(self._out, f"\r\x1b[K{line[:width]}" if self._terminal else f"{line}\n")


@contextmanager
def show_transfer(step: str) -> Generator[TransferMeter]:
    """Show the progress of a transfer that cannot be resumed."""
    status = StatusLine(sys.stderr, SystemClock())
    try:
        yield TransferMeter(partial(status.show, step))
    except Unreachable:
        raise
    except Disconnected as error:
        raise Disconnected(f"{error}, and this transfer cannot be resumed: run the command again") from None
    finally:
        status.clear()
