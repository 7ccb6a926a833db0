"""The events with which backups and restores report their progress."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from pyswarm.api.node_commands import Backup, TransferPhase
from pyswarm.objects import Volume


@dataclass(frozen=True, slots=True)
class Transferring:
    """The current step of a volume's backup, or of the download for its restore."""

    volume: Volume
    phase: TransferPhase
    done: int = 0
    """Bytes of the volume's files, before compression and deduplication."""
    total: int = 0
    """0 if the size is unknown, or the step moves no data."""
    waits_for: str | None = None
    """The work that has to finish first, if the leader names it."""


@dataclass(frozen=True, slots=True)
class VolumesBackedUp:
    """The volumes of one group have been backed up."""

    volumes: Sequence[Volume]


@dataclass(frozen=True, slots=True)
class ImageBackedUp:
    reference: str
    other_names: Sequence[str] = ()
    """The other references under which services use the same image."""


@dataclass(frozen=True, slots=True)
class StateBackedUp:
    """The cluster's state has reached the destination."""


@dataclass(frozen=True, slots=True)
class AlsoRestoring:
    """Another volume of the group goes back to the same point in time."""

    volume: Volume


@dataclass(frozen=True, slots=True)
class BackupChosen:
    backup: Backup
    source: str
    """The volume that it is a backup of, as users know it."""


@dataclass(frozen=True, slots=True)
class RestorePhase:
    volume: Volume
    phase: str
    """See `VolumeMove.step`."""


@dataclass(frozen=True, slots=True)
class Starting:
    """The data is in place, and these services do not serve yet."""

    services: Sequence[str]


@dataclass(frozen=True, slots=True)
class Notice:
    """Something that the user should know, and that does not stop the operation."""

    text: str
    level: Literal["note", "warning"] = "warning"


Event = (
    Transferring
    | VolumesBackedUp
    | ImageBackedUp
    | StateBackedUp
    | AlsoRestoring
    | BackupChosen
    | RestorePhase
    | Starting
    | Notice
)
OnEvent = Callable[[Event], object]
OnNotice = Callable[[Notice], object]
