"""Reassembles a container's output into whole lines, which are sent to log servers as one message each.

conmon, the container's monitor, writes one log record per read, so a record can end in the middle of even a short
line. Like Docker, this module joins each stream's records up to the newline, and splits only lines of more than 16
KiB.
"""

from dataclasses import dataclass, replace

from node_agent.interfaces import LogLine

MAX_LINE = 16 * 1024


@dataclass(frozen=True, slots=True)
class Part:
    """Marks a log message as one part of a line that was too long to send whole."""

    line_id: str
    """An id that all parts of the same line share."""
    ordinal: int
    """The part's position in the line, starting at 1."""
    last: bool


Joined = tuple[LogLine, Part | None]


class LineJoiner:
    """Joins the fragments of one task's log output into whole lines. The fragments must be added in order."""

    def __init__(self) -> None:
        self._unfinished: dict[str, LogLine] = {}
        self._parts: dict[str, Part] = {}
        """For stdout and stderr: the last part sent of a long line that is not finished yet."""

    @property
    def holds_data(self) -> bool:
        return bool(self._unfinished)

    def add(self, piece: LogLine) -> Joined | None:
        """Add a piece of output, and return the log message that it completes, if any.

        The message has the time of its first piece.
        """
        start = self._unfinished.pop(piece.stream, None)
        line = piece if start is None else replace(start, data=start.data + piece.data)
        complete = line.data.endswith(b"\n")
        if not complete and len(line.data) < MAX_LINE:
            self._unfinished[line.stream] = line
            return None
        return line, self._part(line, last=complete)

    def finish(self) -> list[Joined]:
        """Return the remaining partial lines of a container that exited without a final newline."""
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
