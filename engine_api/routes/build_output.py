"""Reports a build's progress and error as Docker's classic builder does."""

from collections.abc import Sequence

from engine_api.http.progress import Line
from pyswarm.api import BuildEvent, BuildStep

_CACHED: Line = {"stream": " ---> Using cache\n"}
_RED = "\x1b[91m"
_RESET_COLOR = "\x1b[0m"
_WITH_FILES = ("FROM", "RUN", "COPY", "ADD", "WORKDIR")


class ClassicOutput:
    """Docker also reports a step such as ENV as cached. Here such a step has no cache entry of its own, so it is held
    back, and counts as cached if the next step that changes files is."""

    def __init__(self) -> None:
        self._shown: BuildStep | None = None
        self._held: list[BuildStep] = []

    def convert(self, event: BuildEvent) -> Sequence[Line]:
        step = event.step
        if step is None:
            return [_output(event)] if event.kind == "output" else []
        if event.kind == "started" and step.keyword not in _WITH_FILES:
            self._held.append(step)
            return []
        if event.kind == "done":
            return []
        lines = self._release(step.stage, cached=event.kind == "cached")
        if event.kind != "stage_done":
            lines += self._turn_to(step)
        if event.kind == "cached":
            lines.append(_CACHED)
        elif event.kind == "output":
            lines.append(_output(event))
        return lines

    def end(self) -> Sequence[Line]:
        """Return the steps at the end of a build with one stage."""
        return self._release("", cached=False)

    def _release(self, stage: str, *, cached: bool) -> list[Line]:
        lines: list[Line] = []
        for step in self._held:
            if step.stage == stage:
                lines += self._turn_to(step)
                if cached:
                    lines.append(_CACHED)
        self._held = [step for step in self._held if step.stage != stage]
        return lines

    def _turn_to(self, step: BuildStep) -> Sequence[Line]:
        if step == self._shown:
            return []
        self._shown = step
        return [{"stream": f"Step {step.position} : {step.instruction}\n"}]


def _output(event: BuildEvent) -> Line:
    return {"stream": f"{_RED}{event.text}\n{_RESET_COLOR}" if event.is_error else f"{event.text}\n"}


def error_detail(message: str, last_event: BuildEvent | None) -> Line:
    """Return the `errorDetail` object that Docker reports for a build's error."""
    if last_event is None or last_event.step is None:
        return {"message": message}
    step, code = last_event.step, last_event.exit_code
    if path := last_event.missing_source:
        problem = "file not found in build context or excluded by .dockerignore"
        if step.keyword in ("COPY", "ADD"):
            return {"message": f"{step.keyword} failed: {problem}: stat {path}: file does not exist"}
    if not code:
        return {"message": message}
    arguments = step.instruction[len(step.keyword) :].strip()
    command = arguments if arguments.startswith("[") else f"/bin/sh -c {arguments}"
    _, *hints = last_event.text.split("\n")
    lines = (f"The command '{command}' returned a non-zero code: {code}", *hints)
    return {"code": code, "message": "\n".join(lines)}
