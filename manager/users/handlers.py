"""Manages users: administrators create, change and remove them, and they sign in to the web UI.

Users are stored in the cluster record (`pyswarm.objects.User`). Their permissions are enforced by
`manager.auth.rbac`."""

import asyncio
import logging
import secrets
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from manager import query
from manager.auth.permissions import Permissions
from manager.auth.rbac import access_of, session_digest
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.users import passwords
from manager.users.login_rate_limit import LoginRateLimiter, unmapped
from pyswarm.api import (
    Empty,
    RemoveUserRequest,
    SaveUserRequest,
    SetPasswordRequest,
    SignInRequest,
    SignInResponse,
    UsersResponse,
)
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Conflict, Invalid, NoSuchObject, PermissionDenied, Unavailable
from pyswarm.objects import Grant, SignedIn, User
from pyswarm.plumbing.clock import Clock
from pyswarm.protocol import number_of
from pyswarm.rules.domains.syntax import USER_NAME
from pyswarm.rules.users.roles import check_grants
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)

MAX_USERS = 1_000
"""The maximum number of users. It is limited because all users are stored in the single cluster record."""
MAX_SESSIONS = 10
"""The maximum number of sessions per user. A further sign-in replaces the oldest session, an idle one first."""
SESSION_LIFETIME = 12 * 3600.0
"""The longest duration of a session, in seconds."""
IDLE_TIMEOUT = 1800.0
"""Seconds without activity after which a session opens only private domains, and no longer the web UI."""
MAX_QUEUED_CHECKS = 20
"""The maximum number of queued password checks. They run one at a time, because each takes 32 MiB."""
MAX_NAME = 63
MAX_SOURCE = 100
"""The maximum length of a sign-in's client address. An IPv6 address with a zone has up to 61 characters."""
BAD_CREDENTIALS = "incorrect user name or password"
WRONG_CURRENT = "changing your own password needs the current one, which is missing or incorrect"


class UserService:
    """The part of the Control service that is about users."""

    def __init__(self, controller: Controller, clock: Clock, permissions: Permissions) -> None:
        self._controller = controller
        self._clock = clock
        self._permissions = permissions
        self._seal = permissions.factory.seal
        self._unseal = permissions.factory.unseal
        self._attempts = LoginRateLimiter()
        self._hash_lock = asyncio.Lock()
        self._waiting = 0

    async def users(self, request: Empty, peer: Peer) -> UsersResponse:
        return await self._controller.read_latest(users_response)

    async def save_user(self, request: SaveUserRequest, peer: Peer) -> User:
        _check(request)
        digest = await self._digest(request.password) if request.password else b""

        write = self._permissions.authorized(
            peer, partial(stage_save, request=request, digest=digest), request.accepted_risks
        )
        return redacted_user(await self._controller.submit(write))

    async def remove_user(self, request: RemoveUserRequest, peer: Peer) -> Empty:
        write = self._permissions.authorized(
            peer, partial(stage_removal, request=request), request.accepted_risks
        )
        await self._controller.submit(write)
        return Empty()

    async def set_password(self, request: SetPasswordRequest, peer: Peer) -> Empty:
        """Set a password and end all of that user's sessions. Administrators can set other users' passwords. One's own
        needs the current one, so that a stolen session or context does not take over the account."""
        access, users = await self._controller.read_latest(
            lambda view: (access_of(view, peer, self._clock.now()), users_of(view))
        )
        name = request.name or access.name
        if not (access.everything or name == access.name):
            raise PermissionDenied(
                f"{access.name} may not set the password of {name}: this requires the admin role"
            )
        user = named(users, name)
        _refuse_sso(user)
        if user.identity == access.user_id and (user.password or not access.everything):
            await self._authenticate(name, request.current, f"user {access.user_id}", WRONG_CURRENT)
        passwords.check(request.password)
        digest = await self._digest(request.password)

        def write(tx: Transaction) -> None:
            user = named(users_of(tx.view), name)
            _refuse_sso(user)
            changed = replace(user, password=digest, sessions=())
            caller = access_of(tx.view, peer, tx.now)
            if not (caller.everything or caller.user_id == user.identity):
                raise PermissionDenied(f"{caller.name} may not change users: this requires the admin role")
            tx.by = caller.name
            write_users(tx, with_user(users_of(tx.view), changed))

        await self._controller.submit(write)
        return Empty()

    # ------------------------------------------------------------------------------ sessions

    async def sign_in(self, request: SignInRequest, peer: Peer) -> SignInResponse:
        del peer
        _check_lengths(request)
        source = unmapped(request.source)
        known = await self._authenticate(request.name, request.password, source)
        token, now = secrets.token_urlsafe(32), self._clock.now()

        def write(tx: Transaction) -> None:
            users = users_of(tx.view)
            user = next((each for each in users if each.id == known.id), None)
            if user is None or user.password != known.password:
                raise PermissionDenied(BAD_CREDENTIALS)
            start_session(tx, user, token)

        await self._controller.submit(write)
        log.info("%s signed in from %s", known.name, source or "this machine")
        return SignInResponse(session=token, ends=now + IDLE_TIMEOUT)

    async def renew_session(self, request: Empty, peer: Peer) -> Empty:
        """Restart the idle timeout of the caller's session."""
        digest = session_digest(peer.session)

        def write(tx: Transaction) -> None:
            users, ends = users_of(tx.view), tx.now + IDLE_TIMEOUT
            for user in users:
                renewed = tuple(
                    replace(each, ends=min(ends, each.limit))
                    if each.digest == digest and tx.now < each.ends < each.limit
                    else each
                    for each in user.sessions
                )
                if renewed != user.sessions:
                    write_users(tx, with_user(users, replace(user, sessions=renewed)))

        if peer.session:
            await self._controller.submit(write)
        return Empty()

    async def sign_out(self, request: Empty, peer: Peer) -> Empty:
        digest = session_digest(peer.session)

        def write(tx: Transaction) -> None:
            users = users_of(tx.view)
            for user in users:
                left = tuple(session for session in user.sessions if session.digest != digest)
                if left != user.sessions:
                    write_users(tx, with_user(users, replace(user, sessions=left)))

        if peer.session:
            await self._controller.submit(write)
        return Empty()

    async def _authenticate(
        self, name: str, password: str, source: str, refusal: str = BAD_CREDENTIALS
    ) -> User:
        """Return the user with this name and password. Raises PermissionDenied; an unknown name gives the same message
        after the same delay."""
        with self._attempts.attempt(name, source, self._clock):
            users = await self._controller.read_latest(users_of)
            user = next((each for each in users if each.name == name), None)
            stored = self._unseal(user.password) if user is not None and user.password else b""
            fits = await self._run_hash(lambda: passwords.matches(password, stored))
            if user is None or not fits:
                log.warning("failed sign-in for %r from %s", name, source or "this machine")
                raise PermissionDenied(refusal)
            return user

    async def _digest(self, password: str) -> bytes:
        return self._seal(await self._run_hash(lambda: passwords.digest(password)))

    async def _run_hash[T](self, work: Callable[[], T]) -> T:
        if self._waiting >= MAX_QUEUED_CHECKS:
            raise Unavailable("too many concurrent sign-ins: try again in a moment")
        self._waiting += 1
        try:
            await self._hash_lock.acquire()
            # Cancelling the caller does not stop the thread, so the thread's end releases the lock.
            hashing = asyncio.get_running_loop().run_in_executor(None, work)
            hashing.add_done_callback(lambda _: self._hash_lock.release())
            return await asyncio.shield(hashing)
        finally:
            self._waiting -= 1


def stage_save(tx: Transaction, request: SaveUserRequest, digest: bytes = b"") -> User:
    """Create or change a user. `digest` is that of her new password, if she gets one."""
    require_known_roles(tx.view, request.grants)
    users = users_of(tx.view)
    known = next((user for user in users if user.name == request.name), None)
    if known is None:
        saved = _new(tx, request, users)
    elif request.create:
        raise Conflict(f"user {request.name} already exists")
    else:
        if request.grants or request.guest or digest:
            _refuse_sso(known)
        if digest and known.password and known.name == tx.by:
            raise PermissionDenied(
                t"your own password changes only with the current one: use `pyswarm user password`"
            )
        saved = replace(known, grants=request.grants or (() if request.guest else known.grants))
    if request.renew:
        saved = replace(saved, id=tx.view.new_id(), first_id=saved.identity, sessions=(), contexts=())
    if digest:
        saved = replace(saved, password=digest, sessions=())
    write_users(tx, [*(user for user in users if user is not known), saved])
    return saved


def stage_removal(tx: Transaction, request: RemoveUserRequest) -> None:
    removed = named(users_of(tx.view), request.name)
    write_users(tx, [user for user in users_of(tx.view) if user is not removed])


def users_of(view: View) -> Sequence[User]:
    return view.cluster.users if view.cluster is not None else ()


def users_response(view: View) -> UsersResponse:
    return UsersResponse(users=tuple(map(redacted_user, users_of(view))), sso=view.settings.sso)


def start_session(tx: Transaction, user: User, token: str) -> None:
    """Store the user with a new session, and drop everyone's sessions that no longer open anything."""

    def pruned(user: User) -> User:
        return replace(
            user, sessions=tuple(each for each in user.sessions if max(each.ends, each.limit) > tx.now)
        )

    others = [pruned(each) for each in users_of(tx.view) if each.id != user.id]
    kept = sorted(pruned(user).sessions, key=lambda each: each.ends > tx.now)[1 - MAX_SESSIONS :]
    new = SignedIn(digest=session_digest(token), ends=tx.now + IDLE_TIMEOUT, limit=tx.now + SESSION_LIFETIME)
    write_users(tx, [*others, replace(user, sessions=(*kept, new))])


def _refuse_sso(user: User) -> None:
    if user.sso is not None:
        raise Invalid(
            t"{user.name} signs in through {user.sso.issuer}: change the password there, and the roles with "
            t"`pyswarm user sso`"
        )


def named(users: Collection[User], name: str) -> User:
    """Return the user with this name. Raises NotFound."""
    for user in users:
        if user.name == name:
            return user
    raise NoSuchObject("user", name, did_you_mean(name, [user.name for user in users]))


def redacted_user(user: User) -> User:
    """Return the user without their password digest and sessions."""
    return replace(user, password=b"", sessions=())


def write_users(tx: Transaction, users: Sequence[User]) -> None:
    tx.put(replace(query.cluster_of(tx.view), users=tuple(sorted(users, key=lambda user: user.name))))


def with_user(users: Sequence[User], changed: User) -> Sequence[User]:
    return [changed if user.name == changed.name else user for user in users]


def _new(tx: Transaction, request: SaveUserRequest, users: Sequence[User]) -> User:
    if not request.create:
        named(users, request.name)
    if any(user.name.lower() == request.name.lower() for user in users):
        raise Conflict(f"a user whose name differs from {request.name} only in letter case already exists")
    if len(users) >= MAX_USERS:
        raise Invalid(f"a cluster can have at most {MAX_USERS} users")
    if not (request.grants or request.guest):
        raise Invalid(f"user {request.name}: specify at least one role")
    return User(id=tx.view.new_id(), name=request.name, grants=request.grants, created_at=tx.now)


def _check_lengths(request: SignInRequest) -> None:
    """Raise PermissionDenied if a field is too long. Anyone can send a sign-in, and its fields are queued, logged and
    kept by the rate limit."""
    for field, value, limit in (
        ("user name", request.name, MAX_NAME),
        ("password", request.password, passwords.MAX_LENGTH),
        ("client address", request.source, MAX_SOURCE),
    ):
        if len(value) > limit:
            raise PermissionDenied(f"the {field} is longer than {limit} characters")


def require_known_roles(view: View, grants: Iterable[Grant]) -> None:
    """Raise Conflict while a manager of 0.10.0 could lead. It fails on any stored role that it does not know."""
    versions = (node.description.engine_version for node in view.nodes() if node.manager_status)
    if any(grant.role == "deployer" for grant in grants) and number_of("0.10.0") in map(number_of, versions):
        raise Conflict(
            "a manager of 0.10.0 does not know the deployer role: finish the cluster's upgrade first"
        )


def _check(request: SaveUserRequest) -> None:
    """Raise Invalid if the request is invalid."""
    if not USER_NAME.fullmatch(request.name):
        raise Invalid(
            f"invalid user name {request.name[:100]!r}: use up to {MAX_NAME} letters, digits and _ . @ + -, "
            "starting with a letter or a digit"
        )
    if request.name == "root":
        raise Invalid("the name root is reserved for local access on a manager: choose another name")
    if request.password:
        passwords.check(request.password)
    check_grants(request.grants)
