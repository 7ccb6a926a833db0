"""Gives each log line a timestamp of its own, so that a reader can resume after any line. Does no I/O.

conmon gives one timestamp to all the output that it reads at once, and splits a line where a read ends."""

from __future__ import annotations

from node_agent.interfaces import LogLine
from pyswarm.logs.batches import format_time
from pyswarm.logs.position import Mark

SPLIT_NANOS = 250_000_000
"""A piece that follows its line's start within this time is selected together with it. A later piece is selected by its
own time, because a reader may have been sent the unfinished line."""


class LineTimes:
    """Assigns times to the consecutive pieces of one log."""

    def __init__(self) -> None:
        self._mark = Mark()
        self._unfinished: dict[str, int] = {}
        """The start time of each stream's unfinished line."""

    def assign(self, line: LogLine) -> tuple[int, int]:
        """Return the piece's own time and the time by which to select it. Pieces that were read together are a
        nanosecond apart."""
        self._mark = self._mark.next(line.nanos)
        nanos = line.nanos + self._mark.number - 1
        start = self._unfinished.pop(line.stream, nanos)
        if nanos - start > SPLIT_NANOS:
            start = nanos
        if not line.data.endswith(b"\n"):
            self._unfinished[line.stream] = start
        return nanos, start


def with_time(text: bytes, nanos: int) -> bytes:
    """Replace the timestamp of a line in conmon's format."""
    return b"%s %s" % (format_time(nanos), text.partition(b" ")[2])
