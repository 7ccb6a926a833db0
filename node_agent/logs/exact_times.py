"""Gives each log line a timestamp of its own, so that a reader can resume after any line. Does no I/O.

conmon gives one timestamp to all the output that it reads at once, and splits a line where a read ends."""

from node_agent.interfaces import LogLine
from pyswarm.logs.batches import TIME, Moments, format_time

SPLIT_NANOS = 250_000_000
"""A piece that follows its line's start within this time is selected together with it. A later piece is selected by its
own time, because a reader may have been sent the unfinished line."""


class LineTimes:
    """Assigns times to the consecutive pieces of one log."""

    def __init__(self) -> None:
        self._parser = Moments()
        self._shared_time = b""
        self._count = 0
        """The last timestamp in the file, and the number of pieces so far that have it."""
        self._unfinished: dict[str, int] = {}
        """The start time of each stream's unfinished line."""

    def spread(self, pieces: list[bytes]) -> list[bytes]:
        """Return the pieces with times of their own. Those that were read together are a nanosecond apart."""
        spread: list[bytes] = []
        shared_time, count, nanos = self._shared_time, self._count, None
        for piece in pieces:
            if piece[TIME] != shared_time:
                shared_time, count, nanos = piece[TIME], 1, None
                spread.append(piece)
            elif nanos := nanos or self._parser.nanos(shared_time):
                spread.append(with_time(piece, nanos + count))
                count += 1
        self._shared_time, self._count = shared_time, count
        return spread

    def start_of(self, line: LogLine) -> int:
        """Return the time by which to select a piece that has been spread."""
        nanos = line.nanos
        start = self._unfinished.pop(line.stream, nanos)
        if nanos - start > SPLIT_NANOS:
            start = nanos
        if not line.data.endswith(b"\n"):
            self._unfinished[line.stream] = start
        return start


def with_time(text: bytes, nanos: int) -> bytes:
    """Replace the timestamp of a line in conmon's format."""
    return b"%s %s" % (format_time(nanos), text.partition(b" ")[2])
