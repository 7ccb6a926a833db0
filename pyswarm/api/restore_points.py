"""Messages of the Control service about the times to which a stack can return."""

from pyswarm.objects import Omission, RestorePoint
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePointsRequest(Message):
    stack: str
    """If it is empty, the answer has the restore point of each removed stack that has no successor."""
    only_recorded: bool = False
    """Answer at once from the cluster's records, without asking the destinations."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogBase(Message):
    """A backup onto which the log can be replayed."""

    snapshot: str
    at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LogRange(Message):
    """A stretch of time within which a database's log reaches every second."""

    volume: str
    start: float = 0.0
    end: float = 0.0
    generation: str = ""
    bases: tuple[LogBase, ...] = ()
    """Oldest first; the first is from `start`. A time is reached from the last one that is not after it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePointsResponse(Message):
    restore_points: tuple[RestorePoint, ...] = ()
    """Oldest first."""
    ranges: tuple[LogRange, ...] = ()
    uncovered: tuple[Omission, ...] = ()
    """The stack's present data that no backup takes."""
    warnings: tuple[str, ...] = ()
    """Why the list may be incomplete, as when a destination does not answer."""
