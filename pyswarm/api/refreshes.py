"""Messages of the Control service for giving one stack a copy of another's data."""

from dataclasses import field
from typing import Literal

from pyswarm.api.restores import RestoredVolume, RestorePlan
from pyswarm.objects import Closure, MountContent, PlanBasis
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import StrMap

UnmatchedCause = Literal["not-in-source", "not-in-target", "shared", "scattered", "bind", "excluded"]
"""`shared`: a service of another stack mounts it. `scattered`: it or its partner is not on one node's own disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanRefreshRequest(Message):
    stack: str
    """The stack whose data is replaced."""
    source: str = ""
    at: float = 0.0
    """As in `PlanRestoreRequest`, but 0 stands for the source's live data."""
    only: tuple[str, ...] = ()
    """The volumes to copy, by their short names or their full ones in either stack; all if this is empty."""
    excluded: tuple[str, ...] = ()
    """The volumes that stay as they are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopiedDatabase(Message):
    """A database whose files have passwords, so that it is dumped and loaded."""

    service: str
    source_service: str = ""
    content: MountContent | None = None
    """Where the source's server had its files at the plan's time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RefreshedVolume(Message):
    name: str
    title: str = ""
    """The volume's name as users see it."""
    source: RestoredVolume
    """Its partner's data, which is the live data unless it has a `snapshot` or is `kept`."""
    database: CopiedDatabase | None = None

    @property
    def is_live(self) -> bool:
        return not (self.source.snapshot or self.source.kept)


@dataclass(frozen=True, slots=True, kw_only=True)
class UnmatchedData(Message):
    title: str
    """A volume's name as users see it, or a `bind`'s path on the node."""
    cause: UnmatchedCause = "not-in-source"


@dataclass(frozen=True, slots=True, kw_only=True)
class RefreshPlan(Message):
    stack: str
    source: str = ""
    past: RestorePlan | None = None
    """Unless the data is the live one: its time and origin, without volumes."""
    volumes: tuple[RefreshedVolume, ...] = ()
    unmatched: tuple[UnmatchedData, ...] = ()
    stopped: tuple[str, ...] = ()
    """The names of the services that stop during the switch."""
    migrating: tuple[str, ...] = ()
    """Those that have a `pre_deploy` command, or whose completion others await."""
    scrubbing: tuple[str, ...] = ()
    """Those that have a `scrub` command."""
    jobs: tuple[str, ...] = ()
    """Those that have a schedule, which is paused if the stack `is_closed`."""
    warnings: tuple[str, ...] = ()
    basis: PlanBasis | None = None
    is_selective: bool = False
    """Whether it follows an `only` or `excluded` of the request, which 0.10.0 ignores."""
    running: tuple[str, ...] = ()
    """The names of the services that will run on the copied data."""
    is_closed: bool = False
    """Whether the stack will be closed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchStackRequest(Message):
    """Opens or closes a stack."""

    stack: str
    is_open: bool = False
    original: str = ""
    """The stack whose data it has, if it got that in a way that the leader could not see."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchStackResponse(Message):
    closure: Closure | None = None
    absent: tuple[str, ...] = ()
    """The host names of the unreachable nodes that may still run its tasks as before."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyVolumesRequest(Message):
    """Copies volumes, which may be in use, into the scratch volumes of a replacement on any nodes."""

    scratch: StrMap = field(default_factory=dict[str, str])
    """By the name of each copied volume."""
