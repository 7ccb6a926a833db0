"""Joins the pieces in which conmon records a container's output into the messages that log servers get. Pure.

conmon ends a record wherever one of its reads ends, also in the middle of a short line. Like Docker, this joins each
stream's pieces up to the newline, and splits only lines of more than 16 KiB.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from node_agent.interfaces import LogLine

LONGEST = 16 * 1024


@dataclass(frozen=True, slots=True)
class Part:
    """Marks a message as one part of a line that was too long."""

    line_id: str
    """The same for all parts of the line."""
    ordinal: int
    """Starts at 1."""
    last: bool


Joined = tuple[LogLine, Part | None]


class LineJoiner:
    """Joins the records of one task, which must be added in order."""

    def __init__(self) -> None:
        self._unfinished: dict[str, LogLine] = {}
        self._parts: dict[str, Part] = {}
        """By stream: the last part of a long line that continues."""

    @property
    def holds_data(self) -> bool:
        return bool(self._unfinished)

    def add(self, piece: LogLine) -> Joined | None:
        """Return the message that this piece completes, if any. It has the time of its first piece."""
        start = self._unfinished.pop(piece.stream, None)
        line = piece if start is None else replace(start, data=start.data + piece.data)
        complete = line.data.endswith(b"\n")
        if not complete and len(line.data) < LONGEST:
            self._unfinished[line.stream] = line
            return None
        return line, self._part(line, last=complete)

    def finish(self) -> list[Joined]:
        """Return the last lines of a container that exited without ending them."""
        lines, self._unfinished = self._unfinished.values(), {}
        return [(line, self._part(line, last=True)) for line in lines]

    def _part(self, line: LogLine, *, last: bool) -> Part | None:
        previous = self._parts.pop(line.stream, None)
        if previous is None and last:
            return None
        previous = previous or Part(f"{line.task_id}-{line.stream}-{line.nanos}", 0, False)
        part = Part(previous.line_id, previous.ordinal + 1, last)
        if not last:
            self._parts[line.stream] = part
        return part
