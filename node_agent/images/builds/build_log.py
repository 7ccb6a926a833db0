"""Reports what the steps of a build do, as `BuildEvent`s."""

import asyncio
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass

from node_agent.images.builds.step_errors import CommandFailed, SourceMissing
from pyswarm.api import BuildEvent, BuildStep

_SLOW = 1.0
"""Seconds after which a step counts as started, even if it is not yet known whether it is cached."""


@dataclass(frozen=True, slots=True)
class StepOutput:
    """Takes the output of one step, as one or more lines without the last line break."""

    write: Callable[[str], None]
    write_error: Callable[[str], None]
    drain: Callable[[], Awaitable[None]]
    """Waits until there is room for more. A step's command must not be read meanwhile."""


class BuildLog:
    """Belongs to one build."""

    def __init__(self, on_event: Callable[[BuildEvent], None], drain: Callable[[], Awaitable[None]]) -> None:
        self._on_event = on_event
        self._drain = drain
        self._started: set[int] = set()
        self._failed = False

    def note(self, line: str) -> None:
        """Report a line that belongs to no step."""
        self._emit(BuildEvent(kind="output", text=line))

    def start(self, step: BuildStep) -> None:
        if step.id not in self._started:
            self._started.add(step.id)
            self._emit(BuildEvent(kind="started", step=step))

    @contextmanager
    def starting_if_slow(self, step: BuildStep) -> Generator[None]:
        """Start a step if the block takes long, as it does for a download or while another build runs that step."""
        timer = asyncio.get_running_loop().call_later(_SLOW, self.start, step)
        try:
            yield
        finally:
            timer.cancel()

    def output_of(self, step: BuildStep) -> StepOutput:
        return StepOutput(
            write=lambda text: self._emit(BuildEvent(kind="output", step=step, text=text)),
            write_error=lambda text: self._emit(
                BuildEvent(kind="output", step=step, text=text, is_error=True)
            ),
            drain=self._drain,
        )

    def finish(self, step: BuildStep) -> None:
        self.start(step)
        self._emit(BuildEvent(kind="done", step=step))

    def finish_cached(self, step: BuildStep) -> None:
        self._emit(BuildEvent(kind="cached", step=step))

    def finish_stage(self, last_step: BuildStep) -> None:
        self._emit(BuildEvent(kind="stage_done", step=last_step))

    def fail(self, step: BuildStep, error: Exception) -> None:
        """End the log. Only the first failure is the build's: it stops the other steps."""
        self.start(step)
        self._emit(
            BuildEvent(
                kind="failed",
                step=step,
                text=str(error).encode(errors="replace").decode(),
                exit_code=error.exit_code if isinstance(error, CommandFailed) else 0,
                missing_source=error.path if isinstance(error, SourceMissing) else "",
            )
        )
        self._failed = True

    def _emit(self, event: BuildEvent) -> None:
        if not self._failed:
            self._on_event(event)
