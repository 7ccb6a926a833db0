"""How far a log has been told, so that it can be asked for again and each line is told once; pure."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from pyswarm.api import LogMessage, LogsRequest


class Position:
    """Lines that were written together have one time, so they are counted, too."""

    def __init__(self, request: LogsRequest) -> None:
        self._request = request
        self._told: dict[tuple[str, str], tuple[int, int]] = {}
        """By task and stream: the time of the last line, and how many lines were of that time."""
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
            self._repeated[task, stream] = (moment + 1, 0) if whole else (moment, count)
        since = min(last.values()) / 1e9 - 1e-6  # a float has no room for nanoseconds
        return replace(self._request, since=max(self._request.since, since), tail=-1)

    def is_new(self, message: LogMessage) -> bool:
        """From then on it is told."""
        if message.warning:
            return True
        key = (message.task_id, message.stream)
        moment, count = self._repeated.get(key, (0, 0))
        if message.nanos < moment or (message.nanos == moment and count):
            self._repeated[key] = (moment, count - (message.nanos == moment))
            return False
        last, lines = self._told.get(key, (0, 0))
        if message.nanos >= last:  # else the clock was set back
            self._told[key] = (message.nanos, lines + 1 if message.nanos == last else 1)
        self._lines[message.task_id] += 1
        return True
