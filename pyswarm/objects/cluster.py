"""The cluster object, with its root CA, join tokens and users."""

from collections.abc import Mapping
from dataclasses import field
from typing import Literal

from pyswarm.objects.meta import Meta, Reason
from pyswarm.objects.peers import EncryptionState
from pyswarm.objects.proxy import UiLink
from pyswarm.objects.volumes import Verification
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ClusterSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinTokens(Message):
    worker: str = ""
    """The secret part of the worker join token. The CA digest is added when the token is shown."""
    manager: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Revoked(Message):
    """A revoked certificate of a node that was demoted or removed."""

    serial: str
    """The serial number in hexadecimal."""
    until: float = 0.0
    """When the certificate would have expired. The entry is dropped then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootRotation(Message):
    """The new root CA during a CA rotation.

    The old and the new root are both trusted until every node trusts the new root and has a certificate from it.
    Certificates from the new root include `cross_signed` in their chain, so that nodes that still trust only the old
    root accept them."""

    cert: str
    """The new root's certificate, in PEM."""
    key: bytes = b""
    """The new root's key in PEM, encrypted at rest; empty when an external CA signs."""
    cross_signed: str = ""
    """A PEM certificate for the new root's key, signed by the current root."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootCA(Message):
    """The cluster's certificate authority. Its key is encrypted at rest."""

    cert: str = ""
    """The trusted root certificates, as a PEM bundle."""
    key: bytes = b""
    """PEM of the signing key, encrypted if an encryption key exists; empty with an external CA."""
    join_tokens: JoinTokens = field(default_factory=JoinTokens)
    revoked: tuple[Revoked, ...] = ()
    rotation: RootRotation | None = None
    """Set while the root is being rotated."""


PersonRole = Literal["viewer", "deployer", "operator", "admin"]
"""A viewer can read. A deployer can also deploy, but do nothing irreversible. An operator can make any change to a
stack, and read its values. An admin can do everything, including managing nodes and users."""
RANK: Mapping[PersonRole, int] = {"viewer": 1, "deployer": 2, "operator": 3, "admin": 4}


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant(Message):
    """A user's role and its scope."""

    role: PersonRole = "viewer"
    stack: str = ""
    """The stack that the role applies to; "" means the whole cluster."""

    def covers(self, role: PersonRole, stack: str = "") -> bool:
        """Return whether this grant includes the role for the stack ("" for the whole cluster)."""
        return self.stack in ("", stack) and RANK[self.role] >= RANK[role]


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedIn(Message):
    """A web UI session."""

    digest: bytes = b""
    """SHA-256 of the token that the browser holds."""
    ends: float = 0.0
    """When the session ends unless it is renewed, in Unix time."""
    limit: float = 0.0
    """The time beyond which the session cannot be renewed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssuedContext(Message):
    """The name and validity of an exported context's certificate."""

    name: str
    issued_at: float = 0.0
    expires_at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SsoAccount(Message):
    """What the provider said about a person at her last sign-in. Only `issuer` and `subject` identify her."""

    issuer: str
    subject: str
    email: str = ""
    """Her verified address in lower case, or ""."""
    groups: tuple[str, ...] = ()
    mapped: bool = False
    """Whether a mapping admits her. Otherwise she has neither roles nor sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class User(Message):
    """A registered user of the cluster.

    Users are stored in a field of the `Cluster` record, not as separate objects, because all managers already watch
    that record."""

    id: str
    """The id in the user's certificates. Changing it revokes all of them."""
    name: str
    grants: tuple[Grant, ...] = ()
    """A guest has none, and can only visit the domains with `sign_in`."""
    password: bytes = b""
    """The password hash (see `manager.users.passwords`), encrypted at rest; empty if the user cannot sign in to
    the web UI."""
    sessions: tuple[SignedIn, ...] = ()
    created_at: float = 0.0
    contexts: tuple[IssuedContext, ...] = ()
    """The latest export under each name, oldest first."""
    sso: SsoAccount | None = None
    """Set if the user signs in through a provider, whose mappings then decide her roles."""
    first_id: str = ""
    """The `id` that she had before her credentials were first revoked; "" until then."""

    @property
    def identity(self) -> str:
        """The id by which records name her as their author. It outlives her credentials."""
        return self.first_id or self.id


SCHEMA_VERSION = 2
"""The newest schema of stored state that this version knows (see `manager.store.schema`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageBackup(Message):
    """How an image that services need is protected. One of `in_registry`, `snapshot` and `reason` is set, unless the
    image is gone and only a rollback would need it."""

    reference: str
    """The image as the services name it, usually with its digest."""
    in_registry: bool = False
    """Whether its registry supplied the image at the last check, so that it needs no backup."""
    snapshot: str = ""
    """restic's short snapshot id of the image's backup."""
    at: float = 0.0
    """The Unix time of that backup."""
    reason: Reason | None = None
    """Why the image is not backed up. The leader keeps trying."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageVerification(Message):
    """The verification of an image's backup. It outlives the `ImageBackup`, which `backup --now` makes anew."""

    snapshot: str
    """See `ImageBackup.snapshot`."""
    outcome: Verification = field(default_factory=Verification)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster(Message):
    """The single record for the whole cluster. Its id is the cluster id."""

    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    root_ca: RootCA = field(default_factory=RootCA)
    schema_version: int = 1
    """The schema version of the stored state (see SCHEMA_VERSION). The default must stay 1, because state that was
    written with schema 1 does not contain this field."""
    unlock_key: bytes = b""
    """The key that locks the managers' keys on disk while autolock is enabled; encrypted at rest."""
    users: tuple[User, ...] = ()
    """The registered users, sorted by name."""
    ui_link: UiLink | None = None
    """Set while the web UI has a domain."""
    contexts: tuple[IssuedContext, ...] = ()
    """The exported contexts that name no user."""
    encryption: EncryptionState = field(default_factory=EncryptionState)
    backup_series: str = ""
    """The series of the state's backups (see `pyswarm.rules.backups.series`); "" stands for the cluster's id."""
    new_backup_repository: bool = False
    """Whether the state's next backup may create its repository: the destination has changed, or a user has asked."""
    image_backups: tuple[ImageBackup, ...] = ()
    """The images that services need, by reference, while the cluster's data is backed up. An image is missing here
    until the leader has dealt with it (see `pyswarm.rules.backups.image_rules`)."""
    state_verification: Verification = field(default_factory=Verification)
    """The verification of the state's backups at the current destination."""
    image_verifications: tuple[ImageVerification, ...] = ()
    dns_stop: Reason | None = None
    """The records that were lost during a write to the DNS provider. Nothing is written until a user resumes it."""
    restoring: bool = False
    """Whether the `pyswarm restore` that created this cluster has yet to load its images and volumes."""
    unrestored_services: tuple[str, ...] = ()
    """The ids of the services whose tasks wait for `pyswarm restore`: at first all, then those that it has left out."""
    migrations: int = 0
    """How many of `manager.migrations.MIGRATIONS` the store has been through."""

    @property
    def series(self) -> str:
        """Return the series to which the cluster's backups of its state and images belong."""
        return self.backup_series or self.id
