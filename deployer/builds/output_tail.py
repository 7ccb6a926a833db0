"""Keeps the end of a build's output, for its error to quote."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Sequence

from pyswarm.images.build_lines import STAGE_END, Heading, parse_heading

_MAX_LINES, _MAX_LINE_LENGTH = 15, 160


class OutputTail:
    """Keeps the stages apart, because one that runs beside the failed one would push the cause out."""

    def __init__(self) -> None:
        self._by_stage = defaultdict[str | None, deque[str]](lambda: deque(maxlen=_MAX_LINES))
        self._headings: dict[str | None, Heading] = {}
        self._stage: str | None = None

    def add(self, line: str) -> None:
        if heading := parse_heading(line):
            self._stage = heading.stage
            if heading == self._headings.get(heading.stage):  # the output only returns to this step
                return
            self._headings[heading.stage] = heading
        if not STAGE_END.fullmatch(line):
            self._by_stage[self._stage].append(line[:_MAX_LINE_LENGTH])

    def lines(self) -> Sequence[str]:
        """Return the lines of the last heading's stage. A failed build's last heading is that of the failed step."""
        return list(self._by_stage[self._stage])
