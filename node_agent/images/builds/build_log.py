"""Merges the output of a build's concurrent stages into one stream of lines (see `pyswarm.images.build_lines`)."""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from contextlib import contextmanager
from functools import partial

from node_agent.images.store.program import Progress
from pyswarm.images.build_lines import CACHED, Heading, format_stage_end

_SLOW = 1.0
"""Seconds after which a step is shown, even if it is not yet known whether it is cached."""


class BuildLog:
    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._shown: Heading | None = None
        self._running: list[Heading] = []
        self._failed = False

    def show(self, heading: Heading) -> None:
        """Make a step the one that the next lines belong to."""
        if heading != self._shown:
            self._shown = heading
            self._emit(str(heading))

    def write(self, heading: Heading, line: str) -> None:
        self.show(heading)
        self._emit(line)

    def show_cached(self, heading: Heading) -> None:
        self.write(heading, CACHED)

    def show_failed(self, heading: Heading) -> None:
        """End the log with this step, because clients attach the build's error to the last heading."""
        self.show(heading)
        self._failed = True

    @contextmanager
    def showing_if_slow(self, heading: Heading) -> Generator[None]:
        """Show a step if the block takes long, as it does for a download or while another build runs that step."""
        timer = asyncio.get_running_loop().call_later(_SLOW, self.show, heading)
        try:
            yield
        finally:
            timer.cancel()

    @contextmanager
    def running(self, heading: Heading) -> Generator[Progress]:
        """Show a step that takes time, and yield the receiver of its output."""
        self.show(heading)
        self._running.append(heading)
        try:
            yield partial(self.write, heading)
        finally:
            self._running.remove(heading)

    def show_running(self) -> None:
        """Return to a step that still runs, so that a display of the current step shows what the build waits for."""
        if self._running and self._shown not in self._running:
            self.show(self._running[-1])

    def end_stage(self, stage: str) -> None:
        self._emit(format_stage_end(stage))
        self.show_running()

    def _emit(self, line: str) -> None:
        if not self._failed:
            self._progress(line)
