"""Node commands for the paths that bind mounts name, and for copying such a path into a volume."""

from collections.abc import Mapping
from dataclasses import field
from typing import NotRequired, TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.plumbing.message import dataclass


class PathStatus(TypedDict):
    is_directory: bool
    has_content: bool
    identity: str
    """Equal for two processes only if they see the same file on the same machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbePaths(NodeRequest[Mapping[str, PathStatus]]):
    """Describe those of the absolute paths that exist on the node, or on its missing disks."""

    verb = "path.probe"
    paths: tuple[str, ...] = ()


class PathSize(TypedDict):
    size: int
    is_whole: bool
    """False if the time ran out before all files were counted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasurePath(NodeRequest[PathSize | None]):
    """Count the bytes at a path for a few seconds. Returns None unless it is on one of the node's own disks."""

    verb = "path.measure"
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachPath(NodeRequest[Nothing]):
    """Let the volume `name` stand for a path in the commands that follow. Raises Invalid if that would be unsafe."""

    verb = "path.attach"
    name: str
    path: str
    destination: str = ""
    """The cluster's backup destination, which the path must not contain."""
    must_exist: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DigestPath(NodeRequest[str]):
    """Return a digest of the names, owners, modes, sizes and times of the files at a path."""

    verb = "path.digest"
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyPaths(NodeRequest[Nothing]):
    """Create a volume with copies of the node's paths. The volume appears only once it is complete."""

    verb = "path.copy"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    sources: Mapping[str, str] = field(default_factory=dict[str, str])
    """The path to copy to each subpath of the volume."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CloneVolume(NodeRequest[Nothing]):
    """Copy a part of the volume `source` next to the data of the volume `name`. `SettleVolume` swaps it into place."""

    verb = "volume.clone"
    name: str
    source: str = ""
    subpath: str = "/"
    source_subpath: str = "/"
    link: bool = False
    """Make hard links to all of the source's files instead, because the source is about to be deleted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FindSwapObstacle(NodeRequest[str]):
    """Return why a replacement could not swap this volume's data, or ""."""

    verb = "volume.swap-obstacle"
    name: str
    scratch: str = ""
    """For a node's directory: the volume with the new data, once that is filled."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SeedVolume(NodeRequest[Nothing]):
    """Create a replacement's scratch volume as a copy of the volume `source`."""

    verb = "volume.seed"
    name: str
    source: str = ""
    emptied: tuple[str, ...] = ()
    """The directories in the volume whose content is left out."""
    size: int = 0
    """The bytes that the volume will take once it is filled."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MergeVolume(NodeRequest[Nothing]):
    """Add the files that a replacement's scratch volume lacks, with their owners."""

    verb = "volume.merge"
    name: str
    source: str = ""
    """The volume that has them, or "" for the backup that `RestoreVolume` has downloaded next to the scratch volume."""
    updates: bool = False
    """Also replace the files that differ from the source's."""


class SurveyedFiles(TypedDict):
    has_database: bool
    """Whether a file's name, or a lock on one, suggests a database of any kind."""
    changed_at: float
    """When a directory last changed. No file has been deleted since."""
    is_bound_file: NotRequired[bool]
    """Whether the volume stands for a single file of the node, and that exists."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SurveyFiles(NodeRequest[SurveyedFiles]):
    """Find out whether `MergeVolume` is safe for a volume's files, and whether it is needed."""

    verb = "volume.survey-files"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FillVolume(NodeRequest[Nothing]):
    """Create a volume from the tar archive that follows. Unlike `LoadVolume`, this never replaces a volume."""

    verb = "volume.fill"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    uid: int = 0
    """The uploading user, whose files pass to the first non-root user that mounts them."""
    gid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class WaiveDisk(NodeRequest[Nothing]):
    """Let tasks mount these absolute paths, although the disk of the mount point `disk` is missing."""

    verb = "path.waive-disk"
    disk: str
    paths: tuple[str, ...] = ()
