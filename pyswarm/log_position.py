"""How far a log has been told, so that it can be asked for again and each line is told once; pure."""

from __future__ import annotations

from dataclasses import replace

from pyswarm.api import LogMessage, LogsRequest


class Position:
    """Lines that were written together have one time, so they are counted, too."""

    def __init__(self, request: LogsRequest) -> None:
        self._request = request
        self._told: dict[tuple[str, str], tuple[int, int, bytes]] = {}
        """By task and stream: the time of the last line, how many lines were of that time, and its text."""
        self._repeated = dict(self._told)

    def rest(self) -> LogsRequest:
        """What to ask for now; of its answer only what `is_new` counts."""
        self._repeated = dict(self._told)
        if not self._told:
            return self._request
        # A float has no room for nanoseconds: a little is asked for twice.
        since = min(moment for moment, _, _ in self._told.values()) / 1e9 - 1e-6
        return replace(self._request, since=max(self._request.since, since), tail=-1)

    def is_new(self, message: LogMessage) -> bool:
        """From then on it is told."""
        if message.warning:
            return True
        key = (message.task_id, message.stream)
        moment, count, text = self._repeated.get(key, (0, 0, b""))
        if message.nanos < moment:
            return False
        if message.nanos == moment and count:
            # A tail may have begun anywhere among them, so that there are more than were counted.
            self._repeated[key] = (moment, max(count - 1, message.data != text), text)
            return False
        last, lines, _ = self._told.get(key, (0, 0, b""))
        self._told[key] = (message.nanos, lines + 1 if message.nanos == last else 1, message.data)
        return True
