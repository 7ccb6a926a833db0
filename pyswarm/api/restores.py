"""Messages of the Control service for returning a stack's code and data to an earlier time."""

from typing import Literal

from pyswarm.objects import PlanBasis, RestorePointKind
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ServiceSpec

StayingCause = Literal[
    "older",
    "excluded",
    "excluded-files",
    "newest",
    "database",
    "unchecked",
    "not-saved",
    "unchanged",
    "unused",
    "foreign",
    "bind",
    "lost",
]
"""`older`: it is intact, and its copy is older than the requested time. `excluded`: the request leaves it out.
`excluded-files`: the same, although a database that may refer to its files goes back.
`newest`: it still has all the files of that time. `database`: it may hold one, so it cannot take files back.
`unchecked`: its node has not said whether it does. `unchanged`: the undone command left it alone.
`unused`: the restored services do not mount it. `foreign`: it is not the stack's. `lost`: it has no copy, and its node
is down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanRestoreRequest(Message):
    stack: str
    goal: Literal["time", "undo", "checkpoint"] = "time"
    """`undo` returns to what the last restore, load, upgrade or copy has replaced."""
    at: float = 0.0
    """For `time`: the latest time to return to, or 0 for the newest that can be reached."""
    point: str = ""
    """For `time`: the id of the restore point to return to instead."""
    revision: int = 0
    """For `checkpoint`: the revision that ran then, or 0 for the checkpoint before the last deploy."""
    only: tuple[str, ...] = ()
    """The volumes to restore, by their full or short names, even from copies that are older than the time."""
    excluded: tuple[str, ...] = ()
    """The volumes that stay as they are."""

    @property
    def is_plain(self) -> bool:
        """Return whether it names no time."""
        return self.goal == "time" and not (self.at or self.point)


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoredCode(Message):
    """The code and settings that a stack gets with its restored data."""

    stack: str
    at: float = 0.0
    """The time to which the stack returns."""
    revision: int = 0
    definition: str = ""
    """The id of that revision's `StackDefinition`, or "" if the stack's history supplies it."""
    older_files: tuple[str, ...] = ()
    """See `StackRevision`."""
    is_migrated: bool = False
    """Whether no migration runs: the stack has already run this code on this data, or the restore undoes just that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoredVolume(Message):
    """The data that a restore gives to one volume."""

    name: str
    at: float = 0.0
    """The point in time that the restored data reflects."""
    kind: RestorePointKind = "backup"
    snapshot: str = ""
    kept: str = ""
    """As in `SavedVolume`. Without either, the volume is emptied."""
    has_database: bool = False
    log_of: str = ""
    """The volume, often this one, whose database's log is replayed from the snapshot up to `at`."""
    is_too_old: bool = False
    """Whether it may lack files that the database refers to, because no later copy is left."""
    title: str = ""
    """The volume's name as users see it."""
    new_node: str = ""
    """The host name of the node that gets the volume, if it has been removed or has lost its node."""
    database: ServiceSpec | None = None
    """If its log is replayed: the name, the image and the mounts of its server."""
    complete_until: float | None = None
    """For the files of restored databases that no copy has in full: the files that were added before this time are
    all in the volume's copies. 0 if there is no such time."""
    rows_at: float | None = None
    """For files that were saved after the restored databases: the time of those. Their rows may refer to files that
    were deleted in between."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CompletedVolume(Message):
    """A volume that keeps its files, and gets back those that the restored databases may refer to."""

    name: str
    title: str = ""
    at: float = 0.0
    """The time of those databases."""
    copies: tuple[RestoredVolume, ...] = ()
    """Where the missing files come from, newest first."""
    complete_until: float | None = None
    """As in `RestoredVolume`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StayingData(Message):
    """Data of a stack that a restore does not change."""

    title: str
    """A volume's name as users see it, or a `bind`'s path on the node."""
    cause: StayingCause = "not-saved"
    copy_at: float = 0.0
    """For `older`: the time of that copy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePlan(Message):
    code: RestoredCode
    kind: Literal["backup", "checkpoint", "replaced", "log"] = "backup"
    cause: str = ""
    """As in `RestorePoint`."""
    changes: tuple[str, ...] = ()
    """What changes in the services and the stored variables, without values."""
    volumes: tuple[RestoredVolume, ...] = ()
    staying: tuple[StayingData, ...] = ()
    paused: tuple[str, ...] = ()
    """The names of the services that stop during the switch."""
    images: tuple[str, ...] = ()
    """The images that only the backup destination still has."""
    warnings: tuple[str, ...] = ()
    basis: PlanBasis | None = None
    is_removal: bool = False
    """As in `RestorePoint`. If the stack's volumes are intact, the plan has no `volumes`."""
    completed: tuple[CompletedVolume, ...] = ()
    keeps_code: bool = False
    """Whether `code` is the present code, because the data that depends on it stays."""

    @property
    def stack(self) -> str:
        return self.code.stack

    @property
    def at(self) -> float:
        return self.code.at


@dataclass(frozen=True, slots=True, kw_only=True)
class DownloadRequest(Message):
    """Downloads a volume's backup into a replacement's scratch volume or, without `volume`, the images that `code`
    lacks."""

    code: RestoredCode
    volume: str = ""
    snapshot: str = ""
    scratch: str = ""
    merges: bool = False
    """Whether `scratch` already has files, and only gets those that it lacks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DownloadProgress(Message):
    done: int = 0
    total: int = 0
    """Bytes, like `done`; 0 if unknown."""
