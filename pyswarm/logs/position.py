"""How far a log has been told, so that it can be asked for again and each line is told once; pure."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import NamedTuple

from pyswarm.api import LogMessage, LogsRequest


class Mark(NamedTuple):
    """A line of a log. Lines that were written together have one time, so they are counted, too."""

    nanos: int = 0
    number: int = 0

    def next(self, nanos: int) -> Mark:
        """Of the line that follows, which has this time."""
        return Mark(nanos, self.number + 1 if nanos == self.nanos else 1)

    @property
    def since(self) -> float:
        """What to ask for so that the line is among the answer: a float has no room for nanoseconds."""
        return max(self.nanos / 1e9 - 1e-6, 0.0)


class Position:
    """In the logs that one request is answered with."""

    def __init__(self, request: LogsRequest) -> None:
        self._request = request
        self._told: dict[tuple[str, str], Mark] = {}
        """By task and stream: the last line."""
        self._repeated = dict(self._told)
        self._lines = Counter[str]()
        """By task."""
        self._first: dict[tuple[str, str], LogMessage] = {}
        """By task and stream: the first line that was told."""
        self._tails: dict[tuple[str, str], LogMessage] = {}
        """The same, where all that was told may be the end of one write, or the beginning of one that came later."""

    def rest(self) -> LogsRequest:
        """What to ask for now; of its answer only what `is_new` counts."""
        if not self._told:
            return self._request
        last: dict[str, int] = {}
        for (task, stream), (moment, count) in self._told.items():
            last[task] = max(last.get(task, 0), moment)
            self._repeated[task, stream] = Mark(moment, count)
            first = self._first[task, stream]
            if self._lines[task] == self._request.tail and first.nanos == moment:
                self._tails[task, stream] = first
        since = Mark(min(last.values())).since
        return replace(self._request, since=max(self._request.since, since), tail=-1)

    def is_new(self, message: LogMessage) -> bool:
        """From then on it is told."""
        if message.warning:
            return True
        key = (message.task_id, message.stream)
        if self._before_the_tail(key, message):
            return False
        moment, count = self._repeated.get(key, Mark())
        if message.nanos < moment or (message.nanos == moment and count):
            self._repeated[key] = Mark(moment, count - (message.nanos == moment))
            return False
        last = self._told.get(key, Mark())
        if message.nanos >= last.nanos:  # else the clock was set back
            self._told[key] = last.next(message.nanos)
        self._first.setdefault(key, message)
        self._lines[message.task_id] += 1
        return True

    def _before_the_tail(self, key: tuple[str, str], message: LogMessage) -> bool:
        """A tail begins anywhere among the lines of one time, and ends with the last of them: so where these begin with
        another line than was told first, none of them is new. Lines that are alike cannot be told apart."""
        first = self._tails.get(key)
        if first is None or message.nanos != first.nanos:
            return False
        moment, count = self._repeated[key]
        if message.data == first.data:
            self._repeated[key] = Mark(moment, max(0, count - 1))
            return True
        if count == self._told[key].number:
            self._repeated[key] = Mark(moment + 1)
        return False
