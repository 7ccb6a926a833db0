"""Node commands that create, list, verify and restore backups of volumes and images."""

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any, Literal, NotRequired, Self, TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.api.node_commands.volumes import Frozen
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupsRequest[Answer](NodeRequest[Answer]):
    """The fields that lead to a volume's backups. When a client reads these, the manager sets all but `name`."""

    name: str
    to: str = ""
    """The repository."""
    secret: str = ""
    """The contents of the secret with its password and credentials."""
    series: str = ""
    """The id of the backup series, which tells this volume's backups from those of an earlier volume with the same
    name. It decides what "latest" is, and only its backups are pruned."""
    stack: str = ""
    """The volume's stack, if all stacks share the repository. It is recorded with a backup, so that a volume of
    another stack cannot reach the backup by taking the same name."""

    def with_repository_of(self, other: BackupsRequest[Any]) -> Self:
        return replace(self, to=other.to, secret=other.secret, series=other.series, stack=other.stack)


class BackedUp(TypedDict):
    snapshot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolume(BackupsRequest[Nothing]):
    """One volume's part of `BackUpVolumes` or `PruneBackups`, never sent alone. See `pyswarm.specs.BackupSpec`."""

    verb = "volume.backup"
    keep: Mapping[str, str] = field(default_factory=dict[str, str])
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    provisional: bool = False
    """Mark the backup as provisional if an earlier volume with the same name has backups. A restore of `latest` then
    refuses to guess between them."""
    expects_repository: bool = False
    """Fail if the repository is missing, instead of creating it."""
    shared: bool = False
    """Whether `to` is the cluster's data repository."""
    generation: str = ""
    """The id of the data's generation, which is recorded with the backup."""
    group: tuple[str, ...] = ()
    """See `Backup.group`."""
    requested: bool = False
    """Whether a user has asked for this backup. See `pyswarm.rules.backups.retention`."""
    dumps: Mapping[str, str] = field(default_factory=dict[str, str])
    """The dumps to add: by a service's name, the arguments of a `DumpDatabase` command."""
    log_mark: str = ""
    """Makes the backup a base copy of a database's log. See `pyswarm.rules.backups.retention.LogMark`."""
    log_retention: float = 0.0
    """Seconds for which the base copies that the log needs are kept, whatever `keep` says."""
    is_new: bool = False
    """Find out whether another volume of this name has backups. See `GroupBackedUp.without_predecessor`."""


class GroupBackedUp(Frozen):
    snapshots: Sequence[str]
    """The backups' ids, in the order of the request."""
    freeze: float
    """Seconds for which the volume's containers were paused."""
    dump_errors: NotRequired[Mapping[str, str]]
    """By a service's name, why its dump is missing. No old backup was removed then."""
    at: NotRequired[float]
    """The Unix time at which the freeze ended."""
    without_predecessor: NotRequired[Sequence[str]]
    """The names of the new volumes whose repositories have no backups of another volume with that name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolumes(NodeRequest[GroupBackedUp]):
    """Back up several volumes at the same point in time, so that their backups are consistent with each other.

    Before freezing and before uploading, the node sends the known part of the result as JSON, and waits for a message.
    Pruning is left to `PruneBackups`."""

    verb = "volume.backup-group"
    volumes: tuple[str, ...]
    """One entry per volume: the arguments of a `BackUpVolume`, as JSON."""
    stepwise: bool = False
    """Always set. Read only by 0.10.0."""
    round: str = ""
    """The commands with the same id share one unlocking, check and listing of each repository."""


class BackupsPruned(TypedDict):
    """Each field is by a volume's name."""

    wanted: Mapping[str, Sequence[str]]
    """The ids of the backups that its settings keep."""
    remaining: Mapping[str, Sequence[str]]
    """The ids of all backups in its series afterwards."""
    errors: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneBackups(NodeRequest[BackupsPruned]):
    """Delete expired backups. First send `wanted` as JSON, and wait for a JSON list with the ids of further backups to
    keep."""

    verb = "volume.backup-prune"
    groups: tuple[Sequence[str], ...]
    """Each has the `volumes` of a `BackUpVolumes` command."""


class Backup(TypedDict):
    id: str
    time: float
    """The Unix time of the backup. It is the same for all backups that were made together."""
    series: str
    """The id of the backup's series (see `pyswarm.objects.VolumeBackups`); "" if the backup records none."""
    checksum: str
    """The checksum of the backup's content; "" if the backup records none."""
    provisional: bool
    group: NotRequired[Sequence[str]]
    """The names of the volumes of its stack that were written and backed up together, including its own. Empty if the
    backup has no such record."""
    log_mark: NotRequired[str]
    """See `BackUpVolume.log_mark`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListBackups(BackupsRequest[Sequence[Backup]]):
    """List the backups made under a volume's name, oldest first."""

    verb = "volume.backups"
    all_stacks: bool = False
    """Include the backups from outside the volume's stack. Only administrators may."""


class Verified(TypedDict):
    backup: Backup
    size: int
    """The number of bytes that were restored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifyBackup(BackupsRequest[Verified]):
    """Verify a backup by restoring it to a scratch directory and checking its content."""

    verb = "volume.verify"
    snapshot: str = "latest"


class ExtractedFile(TypedDict):
    directory: bool
    mode: int
    """The permission bits."""
    modified: float
    """The Unix time of the last modification."""


class Extracted(ExtractedFile):
    backup: Backup


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtractBackup(BackupsRequest[Extracted]):
    """Stream a file's content from a backup, or a directory as a tar archive whose names start with `volume/PATH`."""

    verb = "volume.extract"
    path: str
    """Relative to the volume's root. With `dump`, a service's name."""
    dump: bool = False
    """Read the database dump that was made with the backup."""
    snapshot: str = "latest"


TransferPhase = Literal["waiting", "preparing", "dumping", "uploading", "downloading"]
"""`waiting`: the leader holds the work back until other backups or restores have ended."""


class Transfer(TypedDict):
    phase: TransferPhase
    done: int
    total: int
    """Bytes, like `done`; 0 if unknown."""
    waits_for: NotRequired[str]
    """While `waiting`: the work that has the repository, such as `the pruning of images`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferProgress(NodeRequest[Transfer | None]):
    """Return the progress of a volume's backup, restore or move, or None if none runs."""

    verb = "volume.progress"
    name: str


class Restored(TypedDict):
    series: str
    """The series of the backup; "" if it has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreVolume(BackupsRequest[Restored]):
    """Download a backup into a staging copy of the volume, like the one that `ReceiveVolume` writes. A later
    `SettleVolume` replaces the volume's data with that copy."""

    verb = "volume.restore"
    snapshot: str
    number: str = ""
    """The id of this transfer. Data that has already arrived under this id is not downloaded again."""
    source: str = ""
    """The name of the volume that was backed up, if it is not `name`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckRepository(NodeRequest[str]):
    """Check that the node can read and write a restic repository, and return the repository's id."""

    verb = "backup.check"
    to: str
    secret: str
    read_only: bool = False
    """Take no lock, so that many nodes can check at once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpImage(NodeRequest[BackedUp]):
    """Add a snapshot of an image to the series `series` of an existing repository."""

    verb = "image.backup"
    reference: str
    to: str
    secret: str
    series: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreImage(NodeRequest[Nothing]):
    """Load the image `reference` from a snapshot, unless the node has it, and give it its tag, unless that is in
    use. Each progress line is a `Transfer` in JSON."""

    verb = "image.restore"
    reference: str
    to: str
    secret: str
    snapshot: str
