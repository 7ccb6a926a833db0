"""Tracks how much of a log has been delivered, so that it can be resumed without repeating lines. Does no I/O."""

from collections import Counter
from dataclasses import replace
from typing import NamedTuple

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.logs.batches import STREAM, TAG, TIME, Moments, time_of
from pyswarm.logs.ordering import Line, Part
from pyswarm.plumbing.grouping import group_by


class Mark(NamedTuple):
    """The position of a log line. Lines written together share a timestamp, so they are also numbered."""

    nanos: int = 0
    number: int = 0

    def next(self, nanos: int) -> Mark:
        """Return the position of the log line that follows this one. `nanos` is the timestamp of that
        following line."""
        return Mark(nanos, self.number + 1 if nanos == self.nanos else 1)

    @property
    def since(self) -> float:
        """Return the `since` time, in seconds, for a logs request that must include this line.

        The result is a microsecond early, because a float cannot hold a timestamp to the nanosecond.
        """
        return max(self.nanos / 1e9 - 1e-6, 0.0)


class Position:
    """Tracks which lines of one logs request have been delivered, so that the request can be resumed after an
    interruption.
    """

    def __init__(self, request: LogsRequest) -> None:
        self._request = request
        self._delivered: dict[tuple[str, bytes], Mark] = {}
        """The last delivered line, by task and stream."""
        self._repeated = dict(self._delivered)
        self._lines = Counter[str]()
        """Number of delivered lines, by task."""
        self._first: dict[tuple[str, bytes], bytes] = {}
        """The first delivered line, by task and stream."""
        self._tails: dict[tuple[str, bytes], bytes] = {}
        """The first delivered line, by task and stream. Set only for streams whose `--tail` may have started in the
        middle of a group of lines with the same timestamp.
        """
        self._starts: dict[str, int] = {}
        """The time at which each task's `--tail` began. A resumed request has no tail, and may send older lines."""
        self._past_end: int | None = None
        """The time of the newest line before the mark `live`. All that was asked for up to then has been delivered."""

    def rest(self) -> LogsRequest:
        """Return the request that resumes the log. Filter its response with `select`."""
        if not (self._delivered or self._past_end):
            return self._request
        last: dict[str, int] = {}
        for (task, stream), (nanos, count) in self._delivered.items():
            last[task] = max(last.get(task, 0), nanos)
            self._repeated[task, stream] = Mark(nanos, count)
            first = self._first[task, stream]
            start = time_of(first)
            if self._request.tail >= 0:
                self._starts[task] = min(self._starts.get(task, start), start)
            if self._lines[task] == self._request.tail and start == nanos:
                self._tails[task, stream] = first
        since = Mark(max(min(last.values(), default=0), self._past_end or 0)).since
        return replace(self._request, since=max(self._request.since, since), tail=-1)

    def select(self, part: Part) -> Part | None:
        """Return what has not been delivered yet of the next part, if anything, and record it as delivered."""
        if isinstance(part, LogMessage):
            if part.mark and self._past_end is None:
                self._past_end = max([part.nanos, *(mark.nanos for mark in self._delivered.values())])
            return part if part.warning else None
        if self._repeated:
            parser = Moments()
            part = [line for line in part if not self._is_repeated(line, parser)]
        for key, lines in group_by(part, _task_and_stream).items():
            self._record(key, lines)
        return part or None

    def _record(self, key: tuple[str, bytes], lines: list[Line]) -> None:
        times = [time for time, _, _ in lines]
        newest = max(times)
        nanos, last = time_of(lines[times.index(newest)][2]), self._delivered.get(key, Mark())
        if nanos >= last.nanos:  # otherwise the clock was set back
            self._delivered[key] = Mark(
                nanos, times.count(newest) + (last.number if nanos == last.nanos else 0)
            )
        self._first.setdefault(key, lines[0][2])
        self._lines[key[0]] += len(lines)

    def _is_repeated(self, line: Line, parser: Moments) -> bool:
        key, text = _task_and_stream(line), line[2]
        nanos = parser.nanos(text[TIME]) or 0
        if nanos < self._starts.get(key[0], 0) or self._before_the_tail(key, nanos, text):
            return True
        last, count = self._repeated.get(key, Mark())
        if nanos < last or (nanos == last and count):
            self._repeated[key] = Mark(last, count - (nanos == last))
            return True
        return False

    def _before_the_tail(self, key: tuple[str, bytes], time: int, text: bytes) -> bool:
        """Handle a resumed log stream whose original `--tail` began in the middle of a group of lines with the same
        timestamp.

        For example, lines A, B and C share a timestamp, and `--tail 2` delivered B and C. The resumed stream starts at
        that timestamp, so it sends A, B and C. Skipping two lines would deliver C again. This method notices
        that the resumed stream starts with A instead of B, and marks the whole group as delivered.

        Returns True if the line has the same timestamp and text as the original stream's first line (B). Such a
        line is always skipped, because identical lines cannot be told apart.
        """
        first = self._tails.get(key)
        if first is None or time != time_of(first):
            return False
        nanos, count = self._repeated[key]
        if text[TAG.start :] == first[TAG.start :]:
            self._repeated[key] = Mark(nanos, max(0, count - 1))
            return True
        if count == self._delivered[key].number:
            self._repeated[key] = Mark(nanos + 1)
        return False


def _task_and_stream(line: Line) -> tuple[str, bytes]:
    return line[1].task_id, line[2][STREAM]
