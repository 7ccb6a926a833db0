"""Messages of the Control service about users: their certificates, roles, passwords and sessions."""

from pyswarm.objects import (
    Grant,
    User,
)
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import SsoSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientRequest(Message):
    """Requests a client certificate for a user's command line on another machine."""

    name: str
    csr: str
    """The certificate request in PEM. The key stays with the requester."""
    user: str = ""
    """The user that the certificate is for; "" means the caller, who must set `admin` if she is an administrator."""
    lifetime: float | None = None
    """Seconds for which the certificate is valid; None means 90 days, or until the caller's context expires if
    that was issued for less."""
    admin: bool = False
    """Whether the certificate is meant to have the caller's full access. It names no user if the caller is none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientResponse(Message):
    cert: str
    ca: str
    managers: tuple[str, ...] = ()
    """host:port of the managers' API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UsersResponse(Message):
    users: tuple[User, ...] = ()
    """The users, sorted by name, without password hashes or sessions."""
    sso: SsoSettings | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveUserRequest(Message):
    """Creates a user, or changes an existing user's roles."""

    name: str
    grants: tuple[Grant, ...] = ()
    """The complete list of grants; () leaves an existing user's grants unchanged."""
    password: str = ""
    """A new user's password. With "", the user cannot sign in to the web UI and can only use the command line."""
    create: bool = False
    """Whether to create the user. If set, an existing user raises Conflict; if not set, a missing user raises
    NotFound."""
    renew: bool = False
    """Revoke all of the user's contexts and sessions. What she has set up keeps working."""
    guest: bool = False
    """Whether empty `grants` mean that the user has no role."""
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveUserRequest(Message):
    name: str
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetPasswordRequest(Message):
    """Sets a new password, which ends all of the user's sessions."""

    name: str = ""
    """The user's name; "" means the caller."""
    password: str = ""
    current: str = ""
    """The current password, required unless the caller is an administrator."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInRequest(Message):
    """A sign-in attempt from the web UI."""

    name: str
    password: str
    source: str = ""
    """The client's address, used for rate limiting."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInResponse(Message):
    session: str
    """The session token, which the web UI sends with this user's further calls."""
    ends: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SetUpSsoRequest(Message):
    settings: SsoSettings | None = None
    """The complete settings, except the secret's name; None turns single sign-on off."""
    client_secret: str = ""
    """An empty one keeps the current one, unless the issuer changes."""
    check: bool = False
    """Whether to check the provider even if only the mappings change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SsoRequest(Message):
    """One of the two steps of a browser's sign-in at the provider."""

    browser_secret: str
    """A random value from the browser's cookie, which ties the steps together."""
    code: str = ""
    state: str = ""
    issuer: str = ""
    """The `iss` of the provider's redirect, if it has one (RFC 9207)."""
    source: str = ""
    """The client's address, for the log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VisitRequest(Message):
    """Asks for the address that signs the caller's browser in to a host with `sign_in`."""

    host: str = ""
    """An empty one asks only for the caller's name."""
    state: str = ""
    """The proxy's digest of its cookie in that browser."""
    path: str = "/"
    """Where the browser then goes, with its query."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RedirectResponse(Message):
    url: str = ""
    user: str = ""
    """The caller's name, for a VisitRequest."""
    has_role: bool = False
    """Whether the caller is more than a guest, for a VisitRequest without a host."""
