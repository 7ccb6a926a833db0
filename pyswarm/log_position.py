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

    def rest(self) -> LogsRequest:
        """What to ask for now; of its answer only what `is_new` counts."""
        if not self._told:
            return self._request
        last: dict[str, int] = {}
        for (task, stream), (moment, count) in self._told.items():
            last[task] = max(last.get(task, 0), moment)
            # A tail begins anywhere among the lines of one time, and ends with the last of them.
            whole = self._lines[task] == self._request.tail
            self._repeated[task, stream] = Mark(moment + 1) if whole else Mark(moment, count)
        since = Mark(min(last.values())).since
        return replace(self._request, since=max(self._request.since, since), tail=-1)

    def is_new(self, message: LogMessage) -> bool:
        """From then on it is told."""
        if message.warning:
            return True
        key = (message.task_id, message.stream)
        moment, count = self._repeated.get(key, Mark())
        if message.nanos < moment or (message.nanos == moment and count):
            self._repeated[key] = Mark(moment, count - (message.nanos == moment))
            return False
        last = self._told.get(key, Mark())
        if message.nanos >= last.nanos:  # else the clock was set back
            self._told[key] = last.next(message.nanos)
        self._lines[message.task_id] += 1
        return True
