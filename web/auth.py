"""Who may come in: the one place through which every request and every stream of the page passes."""

from __future__ import annotations

import secrets
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Grant, PersonRole
from pyswarm.validation.roles import ROLES


@dataclass(frozen=True, slots=True)
class SignedInUser:
    name: str
    role: PersonRole
    stacks: tuple[str, ...] = ()
    """Those that the role is for; () is all."""

    def may(self, needs: PersonRole) -> bool:
        """Whether the role is enough. The control API decides which stack it is for."""
        return ROLES.index(self.role) >= ROLES.index(needs)


def highest(grants: Sequence[Grant]) -> tuple[PersonRole, tuple[str, ...]]:
    """The highest role that somebody has, and the stacks that it is for; () is all."""
    role = ROLES[max((ROLES.index(grant.role) for grant in grants), default=0)]
    stacks = {grant.stack for grant in grants if grant.role == role}
    return role, () if "" in stacks else tuple(sorted(stacks))


class Authenticator(Protocol):
    """Lets people in, and speaks with the managers for them."""

    @property
    def kind(self) -> Literal["token", "password"]:
        """What the page asks for."""
        ...

    async def enter(self, given: Mapping[str, str], source: str) -> str:
        """The session (the cookie's value) for a token, or a name and a password, from the address `source`. Raises
        PermissionDenied."""
        ...

    async def person(self, session: str, *, anew: bool = False) -> SignedInUser | None:
        """Whose session that is; None for none that holds. It may be remembered for some seconds, unless `anew`."""
        ...

    def client(self, person: SignedInUser) -> Client:
        """The control API, as this person: what they may not, the manager refuses."""
        ...

    async def leave(self, session: str) -> None:
        """The session holds no more."""
        ...

    async def anew(self, person: SignedInUser) -> SignedInUser | None:
        """The same one with what they may do now; None if they are in no more."""
        ...

    def view(self, person: SignedInUser) -> tuple[Hashable, Client]:
        """Those who see the same have the same first value. The second shows it, and nothing else, to all of them."""
        ...


class TokenAuth:
    """For whoever runs `pyswarm ui`: the token that it prints lets one browser in, which may then do what the command
    line may."""

    kind: Literal["token", "password"] = "token"

    def __init__(self, client: Client, name: str, grants: Sequence[Grant] | None = None) -> None:
        """`grants` are those of a user's context; None is an administrator's."""
        self._client = client
        self.owner = SignedInUser(name, *(highest(grants) if grants is not None else ("admin", ())))
        self._tokens: set[str] = set()
        self._sessions: set[str] = set()

    def token(self) -> str:
        """A new one; those before it are worth nothing any more."""
        self._tokens = {secrets.token_urlsafe(24)}
        return next(iter(self._tokens))

    async def enter(self, given: Mapping[str, str], source: str = "") -> str:
        """See Authenticator."""
        del source
        token = given.get("token", "")
        if token not in self._tokens:
            raise PermissionDenied(
                "this address has been used, or is not of this process: press Enter where `pyswarm ui` runs for a "
                "new one"
            )
        self._tokens.discard(token)
        session = secrets.token_urlsafe(32)
        self._sessions.add(session)
        return session

    async def person(self, session: str, *, anew: bool = False) -> SignedInUser | None:
        del anew
        return self.owner if session in self._sessions else None

    def client(self, person: SignedInUser) -> Client:
        del person
        return self._client

    async def anew(self, person: SignedInUser) -> SignedInUser | None:
        return person

    def view(self, person: SignedInUser) -> tuple[Hashable, Client]:
        return person, self._client

    async def leave(self, session: str) -> None:
        self._sessions.discard(session)
