"""Messages of the Control service about people: their certificates, roles, passwords and sessions."""

from __future__ import annotations

from pyswarm.objects import (
    Grant,
    User,
)
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientRequest(Message):
    """A certificate for a person's command line on another machine."""

    name: str
    csr: str
    """PEM; the key stays with the asker."""
    user: str = ""
    """Name of the user whose it is. "" is who asks: an administrator without a record of their own gets one that names
    nobody, and may do everything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientResponse(Message):
    cert: str
    ca: str
    managers: tuple[str, ...] = ()
    """host:port of the managers' API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UsersResponse(Message):
    users: tuple[User, ...] = ()
    """By name, without digests of passwords and sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveUserRequest(Message):
    """A new person, or other rights for one whom the cluster knows."""

    name: str
    grants: tuple[Grant, ...] = ()
    """All of them; () leaves those of a known one as they are."""
    password: str = ""
    """For a new one; "" for none: then they come by contexts alone."""
    create: bool = False
    """Conflict if there is one of that name; else NotFound if there is none."""
    renew: bool = False
    """End all of their contexts and sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveUserRequest(Message):
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetPasswordRequest(Message):
    """A new password, with which all sessions end."""

    name: str = ""
    """"" is who asks."""
    password: str = ""
    current: str = ""
    """The password that they have: who is no administrator has to know it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInRequest(Message):
    """From the managers' page, for somebody who has typed this."""

    name: str
    password: str
    source: str = ""
    """Address that it came from: each has few attempts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInResponse(Message):
    session: str
    """The token by which the page asks on, for this person."""
    ends: float = 0.0
