"""Keeps the end of a build's output, for its error to quote."""

from collections import defaultdict, deque
from collections.abc import Sequence

from pyswarm.api import BuildEvent
from pyswarm.images.build_lines import BuildText

_MAX_LINES, _MAX_LINE_LENGTH = 15, 160


class OutputTail:
    """Keeps the stages apart, because one that runs beside the failed one would push the cause out."""

    def __init__(self) -> None:
        self._lines = defaultdict[str, deque[str]](lambda: deque(maxlen=_MAX_LINES))
        self._texts = defaultdict[str, BuildText](BuildText)
        self._stage = ""

    def add(self, event: BuildEvent) -> None:
        if event.kind == "stage_done":
            return
        if event.step is not None:
            self._stage = event.step.stage
        lines = self._texts[self._stage].format(event)[-_MAX_LINES:]
        self._lines[self._stage].extend(line[:_MAX_LINE_LENGTH] for line in lines)

    def lines(self) -> Sequence[str]:
        """Return the lines of the last event's stage. If a step has failed, that is its stage."""
        return list(self._lines[self._stage])
