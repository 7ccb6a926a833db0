"""Keeps the outcomes of the last requests for each task and route, from which the leader judges them. Does no I/O.

These are the requests of the last `WINDOW` seconds. On a quiet site, a streak without any answer counts for longer,
up to `MAX_AGE`."""

from collections import defaultdict, deque
from collections.abc import Collection, Mapping
from typing import NamedTuple

from node_agent.proxy.pages import FailingPages
from pyswarm.objects import RecentTraffic

WINDOW, MAX_AGE = 15.0, 60.0
ENOUGH_REQUESTS = 10


class Target(NamedTuple):
    task_id: str
    address: str
    route_id: str


class Reading(NamedTuple):
    """How much the counters had grown at a monotonic time."""

    at: float
    requests: int
    answered: int
    errors: int


class RecentRequests:
    def __init__(self) -> None:
        self._readings: dict[Target, deque[Reading]] = defaultdict(deque)

    def add(self, target: Target, reading: Reading) -> None:
        self._readings[target].append(reading)

    def expire(self, now: float) -> None:
        for target, readings in list(self._readings.items()):
            while readings and _is_outdated(readings, now):
                readings.popleft()
            if not readings:
                del self._readings[target]

    def keep_only(self, task_ids: Collection[str]) -> None:
        for target in [target for target in self._readings if target.task_id not in task_ids]:
            del self._readings[target]

    def list_routes(self) -> set[str]:
        """Return the ids of the routes that have recent requests."""
        return {target.route_id for target in self._readings}

    def list_failing_routes(self) -> set[str]:
        """Return the ids of the routes on which some task has an error for every four answers, or more."""
        return {
            target.route_id
            for target, readings in self._readings.items()
            if sum(4 * reading.errors - reading.answered for reading in readings) > 0
        }

    def report(self, pages: Mapping[str, FailingPages]) -> tuple[RecentTraffic, ...]:
        """Return the counts. `pages` is by route id."""
        return tuple(
            RecentTraffic(
                task_id=target.task_id,
                address=target.address,
                requests=sum(reading.requests for reading in readings),
                answered=sum(reading.answered for reading in readings),
                errors=sum(reading.errors for reading in readings),
                failing_pages=pages.get(target.route_id, FailingPages()).failing,
                lost_pages=pages.get(target.route_id, FailingPages()).lost,
            )
            for target, readings in self._readings.items()
        )


def _is_outdated(readings: deque[Reading], now: float) -> bool:
    """Return whether the oldest reading is."""
    oldest = readings[0]
    later_requests = sum(reading.requests for reading in readings) - oldest.requests
    is_short_streak = later_requests < ENOUGH_REQUESTS and not any(reading.answered for reading in readings)
    return now - oldest.at > (MAX_AGE if is_short_streak else WINDOW)
