"""Password authentication, for the web UI that managers serve.

The managers store the sessions and authorize every request. A session therefore outlives this process, is valid on
every manager, and ends on all of them at the same time.
"""

from collections.abc import Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Grant
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.rpc import Peer
from web.auth.authenticator import SignedInUser, highest

CACHE_SECONDS = 5.0
"""Seconds for which a session's user is cached. The managers still authorize every request."""
MAX_CACHED = 1_000
"""The maximum number of cached sessions."""


@dataclass(frozen=True, slots=True)
class SignedIn(SignedInUser):
    session: str = ""
    grants: tuple[Grant, ...] = ()


def is_session(text: str) -> bool:
    """Return whether a cookie's value can be passed to the managers."""
    return bool(text) and text.isascii() and text.isprintable()


class PasswordAuth:
    """Signs users in to the web UI with their name and password."""

    kind: Literal["token", "password"] = "password"

    def __init__(self, client: Client, clock: Clock) -> None:
        """Set up password sign-in. `client` must be connected to the manager's local socket.

        On that socket, the manager trusts the web server to state which user each request is made for.
        """
        self._client = client
        self._clock = clock
        self._cache: dict[str, tuple[float, SignedIn]] = {}

    async def sign_in(self, given: Mapping[str, str], source: str) -> str:
        response = await self._client.sign_in(given.get("name", ""), given.get("password", ""), source)
        return response.session

    async def user(self, session: str, *, refresh: bool = False) -> SignedInUser | None:
        if not is_session(session):
            return None
        now = self._clock.monotonic()
        at, known = self._cache.get(session, (-CACHE_SECONDS, None))
        if known is not None and now - at < CACHE_SECONDS and not refresh:
            return known
        try:
            account = (await self._client_for(session).info()).user
        except PermissionDenied:
            self._cache.pop(session, None)
            return None
        if account is None:
            return None
        while len(self._cache) >= MAX_CACHED:
            del self._cache[next(iter(self._cache))]
        role, stacks = highest(account.grants)
        self._cache[session] = now, SignedIn(account.name, role, stacks, session, account.grants)
        return self._cache[session][1]

    def client(self, user: SignedInUser) -> Client:
        return self._client_for(user.session if isinstance(user, SignedIn) else "none")

    async def refresh(self, user: SignedInUser) -> SignedInUser | None:
        return await self.user(user.session, refresh=True) if isinstance(user, SignedIn) else None

    def view(self, user: SignedInUser) -> tuple[Hashable, Client]:
        """Return a key that identifies which cluster objects `user` may see, and a client that can read those objects.

        Users with the same key share one copy of the cluster's state. Operators of the whole cluster see every object
        and value, so they all get the same key, and the web server's own client.
        """
        if user.may("operator") and not user.stacks:
            return "everything", self._client
        return user, self.client(user)

    async def sign_out(self, session: str) -> None:
        if is_session(session):
            with suppress(PermissionDenied):  # it has already ended
                await self._client_for(session).sign_out()
        self._cache.pop(session, None)

    def _client_for(self, session: str) -> Client:
        return self._client.speaking_for(Peer("user", session=session))
