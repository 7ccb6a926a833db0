"""Messages about the cluster's history, and the form in which it is stored."""

from pyswarm.api.control import EventMessage
from pyswarm.api.streams import LogMessage
from pyswarm.objects import Task
from pyswarm.plumbing.message import Message, dataclass

HISTORY_SECONDS = 30 * 86400

MAX_FAILURES = 100
"""The most tasks in a `FailuresResponse`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailuresRequest(Message):
    service: str = ""
    """A service's name; "" matches all."""
    task: str = ""
    """The beginning of a task's id."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailuresResponse(Message):
    tasks: tuple[Task, ...] = ()
    """Up to 100 failed tasks with abridged specs, newest first. `LogsRequest.tasks` accepts their ids."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PastUsageRequest(Message):
    id: str = ""
    """The id of a service or node."""
    since: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class UsagePeriod(Message):
    """The mean and peak usage between two Unix times, in cores and bytes. `disk` is a peak."""

    start: float = 0.0
    end: float = 0.0
    cpu: float = 0.0
    cpu_peak: float = 0.0
    memory: int = 0
    memory_peak: int = 0
    disk: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class PastUsageResponse(Message):
    periods: tuple[UsagePeriod, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredEvents(Message):
    events: tuple[EventMessage, ...] = ()
    positions: tuple[int, ...] = ()
    """Each event's position in its batch, which spans several records."""
    record_events: tuple[EventMessage, ...] = ()
    """The events without an object."""
    record_positions: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredFailure(Message):
    task: Task
    lines: tuple[LogMessage, ...] = ()
