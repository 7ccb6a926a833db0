"""The events with which a deploy reports its progress."""

from asyncio import CancelledError
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Literal

lazy from pyswarm.api import BuildEvent, DeployAction, PlannedRecords
lazy from pyswarm.objects import Reason
lazy from pyswarm.rules.services.convergence.progress import Progress


@dataclass(frozen=True, slots=True)
class Notice:
    """Something that the user should know, and that does not stop the deploy."""

    text: str
    level: Literal["note", "warning"] = "warning"
    unresolved_image: str = ""
    """The image, if the warning is that its tag could not be pinned to a digest."""
    note: Reason | None = field(default=None, compare=False)
    """The code and arguments of a lasting note about the project, which later deploys do not repeat."""


@dataclass(frozen=True, slots=True)
class BindDecided:
    """What a relative bind, such as `./data`, becomes on the cluster."""

    path: str
    text: str
    routine: bool = False
    """Whether the stack already runs, and the bind neither sends new files nor lacks the deployed ones."""
    is_missing: bool = False
    """Whether its source is not on this machine, so that the deployed files stay."""


@dataclass(frozen=True, slots=True)
class BuildStarted:
    image: str


@dataclass(frozen=True, slots=True)
class BuildProgress:
    """An event of an image's build, and the lines that it adds to the build's log."""

    image: str
    event: BuildEvent
    lines: Sequence[str]


@dataclass(frozen=True, slots=True)
class BuildOutput:
    """One of the lines of the preceding `BuildProgress`."""

    image: str
    line: str


@dataclass(frozen=True, slots=True)
class Uploading:
    """How far the upload of an image's build context has come, or without an image, that of the shipped files."""

    amount: str
    image: str | None = None


@dataclass(frozen=True, slots=True)
class BuildFinished:
    image: str
    sources: str = ""
    """For a deploy's build: the result of `digest_own_sources`."""


@dataclass(frozen=True, slots=True)
class Rehearsing:
    """A line of a rehearsal's progress, or of its migration's output."""

    line: str


@dataclass(frozen=True, slots=True)
class Rehearsed:
    """The release works on a copy of the stack's data."""

    migration_seconds: float | None
    """How long its `pre_deploy` commands and steps took there; None if it has neither."""

    def __str__(self) -> str:
        seconds = self.migration_seconds
        migration = "has no migration" if seconds is None else f"migrated the data in {seconds:.1f} s"
        return f"The rehearsal passed: the release {migration}"


@dataclass(frozen=True, slots=True)
class Accepted:
    """The managers have accepted the deploy, and will finish it even if the client goes away."""

    stack: str
    actions: Sequence[DeployAction]


@dataclass(frozen=True, slots=True)
class CheckpointStarted:
    pass


@dataclass(frozen=True, slots=True)
class PreDeployStarted:
    service: str


@dataclass(frozen=True, slots=True)
class PreDeployOutput:
    line: str


@dataclass(frozen=True, slots=True)
class Applied:
    """Any `pre_deploy` commands have succeeded, and the services have their new specs."""

    stack: str
    actions: Sequence[DeployAction]
    dns_records: Sequence[PlannedRecords] = ()


@dataclass(frozen=True, slots=True)
class Converging:
    """The services' progress. Once all are running, `monitor` counts down the seconds until they are stable."""

    services: Sequence[Progress]
    monitor: float


@dataclass(frozen=True, slots=True)
class Converged:
    services: Sequence[Progress]


@dataclass(frozen=True, slots=True)
class RollingBack:
    """An atomic deploy has failed. `failed` and `restores` are revision numbers."""

    stack: str
    failed: int
    restores: int


@dataclass(frozen=True, slots=True)
class Interrupted:
    """The caller has stopped waiting, as with Ctrl-C. `text` says whether the deploy continues."""

    text: str


Event = (
    Notice
    | BindDecided
    | BuildStarted
    | BuildProgress
    | BuildOutput
    | Uploading
    | BuildFinished
    | Rehearsing
    | Rehearsed
    | Accepted
    | CheckpointStarted
    | PreDeployStarted
    | PreDeployOutput
    | Applied
    | Converging
    | Converged
    | RollingBack
    | Interrupted
)
Listener = Callable[[Event], object]
"""Receives each event, on the event loop. Later releases may add kinds of event."""


def ignore(event: Event) -> None:
    """The listener of a deploy that nobody watches."""


@contextmanager
def if_interrupted(on_event: Listener, text: str) -> Generator[None]:
    """Report `Interrupted` if the block is cancelled."""
    try:
        yield
    except CancelledError:
        on_event(Interrupted(text))
        raise
