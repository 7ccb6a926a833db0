"""The operations that can run on a volume. `Volume.operation` returns one of them.

All but a move replace the volume's data, through `manager.data.replacements`. They differ in the new data's source."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Move:
    """The volume's own data goes to another node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore:
    """The volume gets the data of a backup."""

    reference: str
    """The requested backup, as the text of a `BackupReference`."""
    any_stack: bool = False
    """Whether the backup may be another stack's, because an administrator has named its id or an absent volume."""
    expected_time: float = 0.0
    """See `UpdateRequest.backup_time`."""
    expected_group: tuple[str, ...] = ()
    """See `UpdateRequest.backup_group`."""
    backup_id: str | None = None
    """None until the leader has chosen the backups of the whole group."""
    series: str = ""
    """The series of that backup. See `VolumeBackups.series`."""


@dataclass(frozen=True, slots=True)
class Copy:
    """The volume gets the data of another volume."""

    source: str


@dataclass(frozen=True, slots=True)
class Load:
    """The volume gets data that a client makes, as in `database load` or `stack restore`."""


type Operation = Move | Restore | Copy | Load
