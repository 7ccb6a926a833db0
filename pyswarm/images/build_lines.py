"""Formats a build's events as lines of text.

A line of output belongs to the step of the last heading. Stages run at the same time, so a step's heading is repeated
whenever the output returns to that step."""

from collections.abc import Sequence

from pyswarm.api import BuildEvent, BuildStep

CACHED = "--> Using cache"


def format_heading(step: BuildStep) -> str:
    """Return a line such as `[1/2] STEP 3/5: RUN make`."""
    prefix = f"[{step.stage}] " if step.stage else ""
    return f"{prefix}STEP {step.position}: {step.instruction}"


class BuildText:
    """Turns the events of one build into lines."""

    def __init__(self) -> None:
        self._shown: BuildStep | None = None
        self._running: dict[int, BuildStep] = {}

    def format(self, event: BuildEvent) -> Sequence[str]:
        step = event.step
        if step is None:
            return event.text.split("\n") if event.kind == "output" else []
        match event.kind:
            case "started":
                self._running[step.id] = step
                return self._turn_to(step)
            case "output":
                return [*self._turn_to(step), *event.text.split("\n")]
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
