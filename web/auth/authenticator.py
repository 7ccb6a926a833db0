"""Authentication. Every request and stream of the web UI goes through an `Authenticator`."""

import secrets
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Grant, PersonRole
from pyswarm.rules.users.roles import ROLES


@dataclass(frozen=True, slots=True)
class SignedInUser:
    name: str
    role: PersonRole
    stacks: tuple[str, ...] = ()
    """The stacks that the role applies to; empty means all."""

    def may(self, needs: PersonRole) -> bool:
        """Return whether the user's role is at least `needs`. Whether the role applies to a particular stack is checked
        later, by the control API.
        """
        return ROLES.index(self.role) >= ROLES.index(needs)


def highest(grants: Sequence[Grant]) -> tuple[PersonRole, tuple[str, ...]]:
    """Return the highest role among the grants, and the names of the stacks for which that role is granted. An empty
    tuple means all stacks."""
    role = ROLES[max((ROLES.index(grant.role) for grant in grants), default=0)]
    stacks = {grant.stack for grant in grants if grant.role == role}
    return role, () if "" in stacks else tuple(sorted(stacks))


class Authenticator(Protocol):
    """Signs users in, and provides control API clients that act for them."""

    @property
    def kind(self) -> Literal["token", "password"]:
        """The kind of credential that the sign-in asks for."""
        ...

    async def sign_in(self, given: Mapping[str, str], source: str) -> str:
        """Exchange a token, or a name and password, for a session, and return the value for the session cookie.
        `source` is the client's address. Raises PermissionDenied.
        """
        ...

    async def user(self, session: str, *, refresh: bool = False) -> SignedInUser | None:
        """Return the session's user, or None if the session is invalid. The result is cached for a few seconds;
        `refresh` bypasses the cache."""
        ...

    def client(self, user: SignedInUser) -> Client:
        """Return a client that acts as this user, so that the manager enforces their permissions."""
        ...

    async def sign_out(self, session: str) -> None:
        """End the session."""
        ...

    async def refresh(self, user: SignedInUser) -> SignedInUser | None:
        """Return the user with their current permissions, or None if they are no longer signed in."""
        ...

    def view(self, user: SignedInUser) -> tuple[Hashable, Client]:
        """Return a key that identifies which cluster objects `user` may see, and a client that can read exactly those.

        Users who may see the same objects get the same key, so the server can keep one copy of the cluster's state for
        all of them.
        """
        ...


class TokenAuth:
    """Authentication for `pyswarm ui`. The printed token signs in one browser, with the command line's permissions."""

    kind: Literal["token", "password"] = "token"

    def __init__(self, client: Client, name: str, grants: Sequence[Grant] | None = None) -> None:
        """Set up authentication for the user who runs `pyswarm ui`. `grants` are that user's roles; None means an
        administrator."""
        self._client = client
        self.owner = SignedInUser(name, *(highest(grants) if grants is not None else ("admin", ())))
        self._tokens: set[str] = set()
        self._sessions: set[str] = set()

    def token(self) -> str:
        """Create a token and invalidate the previous one."""
        self._tokens = {secrets.token_urlsafe(24)}
        return next(iter(self._tokens))

    async def sign_in(self, given: Mapping[str, str], source: str = "") -> str:
        """Exchange the single-use token for a session. Raises PermissionDenied for any other token."""
        del source
        token = given.get("token", "")
        if token not in self._tokens:
            raise PermissionDenied(
                "this link was already used, or belongs to another `pyswarm ui`: press Enter in `pyswarm ui` for a "
                "new one"
            )
        self._tokens.discard(token)
        session = secrets.token_urlsafe(32)
        self._sessions.add(session)
        return session

    async def user(self, session: str, *, refresh: bool = False) -> SignedInUser | None:
        del refresh
        return self.owner if session in self._sessions else None

    def client(self, user: SignedInUser) -> Client:
        del user
        return self._client

    async def refresh(self, user: SignedInUser) -> SignedInUser | None:
        return user

    def view(self, user: SignedInUser) -> tuple[Hashable, Client]:
        return user, self._client

    async def sign_out(self, session: str) -> None:
        self._sessions.discard(session)
