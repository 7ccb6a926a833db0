"""Shows the current step of a long command, and the time that it has taken so far."""

from __future__ import annotations

import asyncio
import shutil
from typing import TextIO

from pyswarm.clock import Clock


class StatusLine:
    """Shows the current step of a long-running command.

    On a terminal, it redraws a single line every second. If the output is not a terminal, it prints one line per step.
    """

    def __init__(self, out: TextIO, clock: Clock) -> None:
        self._out = out
        self._clock = clock
        self._terminal = out.isatty()
        self._started_at = clock.monotonic()
        self._step = ""

    def show(self, step: str) -> None:
        if step != self._step:
            self._step = step
            self._draw()

    def clear(self) -> None:
        """Remove the line, before other output is printed."""
        if self._terminal and self._step:
            self._out.write("\r\x1b[K")
            self._out.flush()
        self._step = ""

    async def tick(self) -> None:
        """Keep the elapsed time current, until cancelled."""
        while True:
            await asyncio.sleep(1)
            if self._terminal and self._step:
                self._draw()

    def _draw(self) -> None:
        minutes, seconds = divmod(int(self._clock.monotonic() - self._started_at), 60)
        line = f"[{minutes}:{seconds:02}] {self._step}"
        width = shutil.get_terminal_size().columns - 1
        self._out.write(f"\r\x1b[K{line[:width]}" if self._terminal else f"{line}\n")
        self._out.flush()
