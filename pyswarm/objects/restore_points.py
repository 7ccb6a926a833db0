"""The states of a stack that one can return to, and the code and settings that they share. See
`manager.data.restore_points`."""

from collections.abc import Iterable
from dataclasses import field
from typing import Literal

from pyswarm.objects.contents import MountContent
from pyswarm.objects.meta import Meta
from pyswarm.objects.releases import GitSource, StackRevision, StackVariables
from pyswarm.objects.secrets import Config, Secret
from pyswarm.objects.volumes import VolumeOwner
from pyswarm.plumbing.message import Message, dataclass

RestorePointKind = Literal["backup", "checkpoint", "replaced"]
"""A `backup` is at a destination. A `checkpoint` is from before a deploy, and has kept volumes or parts of a backup.
`replaced` is on the nodes, and has the data that a restore, load, upgrade or copy has replaced."""
OmissionCause = Literal["failed", "not-backed-up", "other-schedule", "bind", "not-copied", "empty"]


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedVolume(Message):
    """One volume's data in a restore point. It is either in `snapshot` or in `kept`."""

    name: str
    at: float = 0.0
    """The point in time that the data reflects."""
    generation: str = ""
    """The id of the data's generation."""
    snapshot: str = ""
    """restic's id of the backup. Older versions of restic report only its first digits."""
    kept: str = ""
    """The name of the kept volume."""
    node_id: str = ""
    """The volume's home node at that time, if known."""
    has_database: bool = False
    owner: VolumeOwner | None = None
    """As in `Volume`."""
    contents: tuple[MountContent, ...] = ()
    """The databases that the volume held."""
    series: str = ""
    destination: str = ""
    """The backup's repository. Empty in every API response, like `secret`."""
    secret: str = ""
    """The name of the secret in the volume's own backup settings; "" if it used the cluster's."""

    def is_among(self, snapshots: Iterable[str]) -> bool:
        """Return whether its backup has one of these full ids."""
        return bool(self.snapshot) and any(id.startswith(self.snapshot) for id in snapshots)


@dataclass(frozen=True, slots=True, kw_only=True)
class Omission(Message):
    """Data of a stack that a restore point lacks."""

    name: str
    """A volume's name, or for a `bind` its path on the node."""
    cause: OmissionCause = "failed"


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePoint(Message):
    """A stack's code and data at one time. It outlasts the stack and its history, and ends with its data."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    kind: RestorePointKind = "backup"
    at: float = 0.0
    """The time of its oldest volume."""
    revision: int = 0
    """The number of the revision that the stack ran, or 0 if its code is unknown."""
    cause: str = ""
    """What made it, for display, such as `requested`."""
    definition: str = ""
    """The id of its `StackDefinition`, if it has one."""
    volumes: tuple[SavedVolume, ...] = ()
    omitted: tuple[Omission, ...] = ()
    is_pending: bool = False
    """Whether its kept volumes are still being made. It is then neither listed nor deleted."""
    removed_at: float = 0.0
    """When its stack was removed. A later stack of that name must not get its secrets unasked."""
    is_provisional: bool = False
    """Not stored. In a listing: it has a new volume, which may be an empty replacement for one that has backups."""
    is_removal: bool = False
    """Whether the stack's removal has left it. Its `kind` is then `replaced`, which 0.10.0 knows. Only a listing has
    its volumes' `kept`, because they may be removed later or never."""
    files: tuple[str, ...] = ()
    """For a removal: the ids of the `DefinitionFile` records with the stack's history and settings."""
    expires_at: float = 0.0
    """Stored only for a removal, and for a restore point without kept volumes. In a listing, it is 0 for a backup,
    and for data that stays until it is deleted."""
    place: str = ""
    """Not stored. In a listing: the backup's destination, or the nodes that have the data."""
    keep: str = ""
    """Not stored. In a listing: the `keep` by which a backup expires, or "" if it never does."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackDefinition(Message):
    """A stack's code and settings from one change to the next: copies of its records, with their parts still sealed.
    Clients never get it."""

    id: str
    meta: Meta = field(default_factory=Meta)
    revision: StackRevision = field(default_factory=lambda: StackRevision(id=""))
    """It has the content, and names the stack, the images and the bundles."""
    variables: StackVariables = field(default_factory=lambda: StackVariables(id=""))
    git_inputs: bytes = b""
    """`GitSource.inputs`, which has the variables of a stack with a git connection."""
    files: tuple[str, ...] = ()
    """The ids of its `DefinitionFile` records."""
    since: float = 0.0
    """A time at which it was live. For a stack with a database log, that is when it became live."""
    until: float = 0.0
    """The `since` of the next definition, which may have been deleted. 0 for the last."""
    removed_at: float = 0.0
    """As in `RestorePoint`."""
    digest: str = ""
    is_final: bool = False
    """Whether the stack had it when it was removed. It then goes with the backups of the volumes that are left."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DefinitionFile(Message):
    """A copy of a stack's secret or config, under the same id. All definitions that use it share the copy.

    The restore point of a removal also has copies of the stack's other records."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    secret: Secret | None = None
    config: Config | None = None
    revision: StackRevision | None = None
    repository: GitSource | None = None
    variables: StackVariables | None = None
