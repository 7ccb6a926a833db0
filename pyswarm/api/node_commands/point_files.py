"""Node commands for the single files of a volume's restore points. Each `path` is relative to the volume's root.

A command raises NoSuchFile if its restore point lacks the path."""

from collections.abc import Sequence
from typing import TypedDict

from pyswarm.api.node_commands.backups import BackupsRequest, ExtractedFile
from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.api.node_commands.volumes import KeptVolume
from pyswarm.plumbing.message import dataclass


class SavedFile(TypedDict):
    path: str
    mode: int
    """The type and the permission bits, as in `st_mode`."""
    uid: int
    gid: int
    size: int
    modified: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ListBackupFiles(BackupsRequest[Nothing]):
    """Stream a backup's `path` and all that is below it. Each chunk is a JSON list of `SavedFile`."""

    verb = "volume.backup-files"
    path: str
    snapshot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FindInBackups(BackupsRequest[Sequence[str]]):
    """Return the ids of the backups that have `path`."""

    verb = "volume.backup-find"
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ListKeptFiles(NodeRequest[Nothing]):
    """Like `ListBackupFiles`, for the data that the node has under `name`."""

    verb = "volume.kept-files"
    name: str
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtractKept(NodeRequest[ExtractedFile]):
    """Like `ExtractBackup`, for the data that the node has under `name`."""

    verb = "volume.kept-extract"
    name: str
    path: str
    to_put_back: bool = False
    """Stream the input of `PutBackFiles` instead: always an archive, which also has the path's parents."""


class PutBack(TypedDict):
    changed: int
    """The number of names that were added or overwritten. A whole directory that was missing is one."""
    kept: KeptVolume | None
    """The restore point with the files that were overwritten, if any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PutBackFiles(BackupsRequest[PutBack]):
    """Copy a file or directory from a restore point into the volume, which may be in use. Nothing is deleted."""

    verb = "volume.put-back"
    path: str
    snapshot: str = ""
    """The backup. Without one, the command's input is what `ExtractKept` has streamed."""
    size: int = 0
    """The bytes of the files."""
