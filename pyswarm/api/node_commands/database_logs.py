"""Node commands that save PostgreSQL's log at a volume's backup destination, and bring it back.

A *position* is a log sequence number: the count of the log's bytes since the database was created."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

from pyswarm.api.node_commands.backups import Backup, BackupsRequest
from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class LogRequest[Answer](BackupsRequest[Answer]):
    """Also leads to the repository of the volume's log, which the manager fills in too."""

    log_to: str = ""


class Shipped(TypedDict):
    history: str
    position: int
    at: float
    """The log up to `position` has all commits until this Unix time."""
    has_more: bool
    """Whether the server had more log than one command sends."""
    is_deferred: NotRequired[bool]
    """Whether the new log was left for a later command. See `ShipLog.may_defer`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShipLog(LogRequest[Shipped | None]):
    """Send the log that a task's server has written since the last time. Returns None for a standby."""

    verb = "log.ship"
    task: str
    path: str
    """The data directory in the container."""
    directory: str
    """The same directory in the volume."""
    generation: str
    history: str = ""
    """The history to continue."""
    new_history: str = ""
    """The id of the history to begin if that is impossible. Without one, the result is then None."""
    retention: float = 0.0
    """Seconds after which log is deleted; 0 deletes nothing."""
    may_defer: bool = False
    """Send the new log only if there is much of it. Each upload costs requests, for which object stores charge."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseLog(NodeRequest[Nothing]):
    """Remove the replication slot of `ShipLog` from a task's server, if it has one. The fields are as there."""

    verb = "log.release"
    name: str
    task: str
    path: str
    directory: str


class Stretch(TypedDict):
    """A part of a history that the destination has without a gap."""

    history: str
    generation: str
    start: int
    end: int
    at: float
    """As in `Shipped`."""


class StoredLog(TypedDict):
    stretches: Sequence[Stretch]
    bases: Sequence[Backup]
    """Oldest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListLog(LogRequest[StoredLog]):
    verb = "log.ls"


class FetchedLog(TypedDict):
    directory: str
    """The data directory in the volume."""
    owner: str
    """That directory's `UID:GID`."""
    last_segment: str
    """The name of the last file, which ends with the log and so is shorter than `segment_size`."""
    segment_size: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchLog(LogRequest[FetchedLog]):
    """Put the log that follows a base copy of the volume `name` into the volume `scratch`.

    The log is downloaded at once. The command then waits until `scratch` has that copy."""

    verb = "log.fetch"
    scratch: str
    snapshot: str
    until: float | None = None
    """The Unix time after which no log is needed."""
