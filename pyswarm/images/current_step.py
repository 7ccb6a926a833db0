"""Follows a build's events for a display that has room for one step and one line."""

from pyswarm.api import BuildEvent, BuildStep
from pyswarm.images.build_lines import CACHED

MAX_LINE = 300
"""The maximum number of characters that are kept of a line of output."""


class CurrentStep:
    """The step that was active last. When it ends, a step that still runs takes its place."""

    def __init__(self) -> None:
        self.step: BuildStep | None = None
        self.last_line = ""
        self._running: dict[int, BuildStep] = {}

    def update(self, event: BuildEvent) -> None:
        if event.step is not None:
            self._follow(event, event.step)
        if event.kind == "output":
            self.last_line = event.text.rstrip().rpartition("\n")[2][:MAX_LINE].strip() or self.last_line

    def _follow(self, event: BuildEvent, step: BuildStep) -> None:
        if event.kind == "started":
            self._running[step.id] = step
        if event.kind in ("started", "output", "cached", "failed"):
            self._turn_to(step)
        if event.kind == "cached":
            self.last_line = CACHED
        if event.kind in ("cached", "done"):
            self._running.pop(step.id, None)
            if step == self.step and self._running:
                self._turn_to(next(reversed(self._running.values())))

    def _turn_to(self, step: BuildStep) -> None:
        if step != self.step:
            self.step, self.last_line = step, ""
