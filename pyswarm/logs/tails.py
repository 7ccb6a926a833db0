"""Cuts the merged logs of several tasks down to the last lines of each replica, as they pass. Does no I/O."""

from collections import Counter
from typing import NamedTuple

from pyswarm.api import LogMessage
from pyswarm.logs.batches import time_of
from pyswarm.logs.ordering import Line

Replica = tuple[str, int | str]
"""A service's id, and a slot or, for a global service, a node's id."""


def replica_of(message: LogMessage) -> Replica:
    return message.service_id, message.slot or message.node_id


class Position(NamedTuple):
    """Where a piece lies in its line."""

    source: tuple[str, bytes]
    """The task's id and the stream."""
    begins_line: bool
    ends_line: bool


class LineStarts:
    """Tells where lines begin among the consecutive pieces of logs, in the format of `pyswarm.logs.batches`."""

    def __init__(self) -> None:
        self._unfinished: set[tuple[str, bytes]] = set()

    def locate(self, task_id: str, piece: bytes) -> Position | None:
        """Return the position of a task's next piece, or None if it is malformed."""
        fields = piece.split(b" ", 3)
        if len(fields) < 4:
            return None
        source = task_id, fields[1]
        position = Position(source, source not in self._unfinished, not fields[2].startswith(b"P"))
        if position.ends_line:
            self._unfinished.discard(source)
        else:
            self._unfinished.add(source)
        return position

    def begins_line(self, task_id: str, piece: bytes) -> bool:
        position = self.locate(task_id, piece)
        return position is not None and position.begins_line


class Tails:
    """Drops each replica's oldest lines. The nodes announce how many they will send, so nothing is buffered."""

    def __init__(self, length: int) -> None:
        """`length` is the number of lines to leave; -1 leaves all."""
        self._length = length
        self._announced = Counter[Replica]()
        self._dropped = Counter[Replica]()
        self._starts = LineStarts()
        self._dropping: set[tuple[str, bytes]] = set()
        """The tasks and streams that are in the middle of a dropped line."""
        self._first_times: dict[Replica, int] = {}

    @property
    def is_limited(self) -> bool:
        return self._length >= 0

    def announce(self, message: LogMessage) -> None:
        """Count the lines of a log. All logs must be announced before the first line passes."""
        self._announced[replica_of(message)] += message.line_count

    def cut(self, lines: list[Line]) -> list[Line]:
        """Return what is left of the next lines."""
        if not self.is_limited:
            return lines
        rest = [line for line in lines if self._stays(line[1], line[2])]
        for _, source, piece in rest:
            if (replica := replica_of(source)) not in self._first_times:
                self._first_times[replica] = time_of(piece)
        return rest

    def reach(self, service_id: str, replica: Replica | None = None) -> float:
        """Return how far back the tail of a replica went, or those of all replicas of a service, in nanoseconds. A
        tail that is short of lines would have gone back for ever, which is 0."""
        if self._length <= 0:
            return float("inf") if self._length == 0 else 0
        replicas = [replica] if replica else [each for each in self._announced if each[0] == service_id]
        times = (
            self._first_times.get(each, 0) if self._announced[each] >= self._length else 0
            for each in replicas
        )
        return min(times, default=0)

    def _has_surplus(self, replica: Replica) -> bool:
        return self._announced[replica] - self._dropped[replica] > self._length

    def _stays(self, source: LogMessage, piece: bytes) -> bool:
        replica, position = replica_of(source), self._starts.locate(source.task_id, piece)
        if position is None:
            return False
        if position.begins_line and self._has_surplus(replica):
            self._dropped[replica] += 1
            self._dropping.add(position.source)
        stays = position.source not in self._dropping
        if position.ends_line:
            self._dropping.discard(position.source)
        return stays
