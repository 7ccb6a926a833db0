"""Messages of the Control service about the cluster's backup destination."""

from dataclasses import field

from pyswarm.objects import Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import DataBackupSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class SetUpBackupsRequest(Message):
    """Check a destination from every node, create its data repository, and back everything up to it from then on."""

    to: str = ""
    """The destination; "" keeps the current destination and its secret."""
    secret: str = ""
    """The name of the secret with restic's variables."""
    secret_data: bytes = field(default=b"", repr=False)
    """Instead of `secret`: the content of a secret to create."""
    schedule: DataBackupSpec = field(default_factory=DataBackupSpec)
    """An empty `every` or `keep` keeps the current value, or else selects the default. The `keep`
    `{"last": "all"}` turns pruning off."""
    new_repository: bool = False
    """Create the repositories even if the cluster has used them before, and they have vanished."""
    accepted_risks: tuple[str, ...] | None = None
    ends_point_in_time: bool = False
    """Turn the schedule's `point_in_time` off. An empty one keeps the current value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetUpBackupsResponse(Message):
    secret: str = ""
    schedule: DataBackupSpec = field(default_factory=DataBackupSpec)
    warnings: tuple[str, ...] = ()
    risks: tuple[Reason, ...] = ()
