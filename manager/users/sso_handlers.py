"""The Control methods for single sign-on: its settings, and the two steps of a sign-in."""

import asyncio
import hmac
import logging
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from manager.auth import reserved_hosts
from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains.certificates.pem import CLUSTER_CA
from manager.query import cluster_of
from manager.secrets.changes import remove_if_unused
from manager.secrets.setting_secrets import SSO_SECRET, secret_with
from manager.users import handlers, sso_users
from pyswarm.api import RedirectResponse, SetUpSsoRequest, SignInResponse, SsoRequest, UsersResponse
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.objects import Issuer, Secret, SsoAccount, User
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.domains.sign_in import CALLBACK_PATH
from pyswarm.rules.users.roles import grants
from pyswarm.rules.users.sso import MAX_TEXT, check_settings
from pyswarm.specs import ClusterSpec, SecretSpec, SsoProvider, SsoSettings
from pyswarm.transport.rpc import Peer
lazy from manager.users.oidc import OidcClient, derived

log = logging.getLogger(__name__)
MAX_WAITING = 32
"""The most sign-ins that wait for the provider."""
_REMEMBERED = 10_000
"""How many finished sign-ins are remembered, in case the provider redeems a code twice."""


class SsoService:
    def __init__(
        self, controller: Controller, clock: Clock, permissions: Permissions, factory: ObjectFactory
    ) -> None:
        self._controller = controller
        self._clock = clock
        self._permissions = permissions
        self._factory = factory
        self._threads = ThreadPoolExecutor(8, "sso")
        """Threads of its own, so that a silent provider cannot delay a sign-in with a password."""
        self._waiting = 0
        self._finished: dict[str, None] = {}

    # ------------------------------------------------------------------------------ settings

    async def set_up(self, request: SetUpSsoRequest, peer: Peer) -> UsersResponse:
        def client_to_check(view: View) -> OidcClient | None:
            if request.settings is None:
                return None
            settings, secret = self._setting(view, request.settings, request.client_secret)
            is_known = view.settings.sso is not None and view.settings.sso.provider == settings.provider
            return None if is_known and not request.check else _client(view, settings, secret.data)

        def write(tx: Transaction) -> UsersResponse:
            previous, settings = tx.view.settings.sso, None
            if request.settings is not None:
                settings, secret = self._setting(tx.view, request.settings, request.client_secret)
                roles = " ".join((*settings.groups.values(), *settings.emails.values())).split()
                handlers.require_known_roles(tx.view, grants(roles))
                settings = replace(settings, endpoints=endpoints or (previous.endpoints if previous else ()))
                if tx.view.by_name(Secret, secret.name) is None:
                    self._factory.secret(tx, secret)
            cluster = cluster_of(tx.view)
            mapped = tuple(sso_users.with_roles(user, settings) for user in cluster.users)
            tx.put(replace(cluster, spec=replace(cluster.spec, sso=settings), users=mapped))
            if old_secret := previous and tx.view.by_name(Secret, previous.provider.secret):
                remove_if_unused(tx, old_secret)  # it may be unchanged, or mounted by an administrator
            return handlers.users_response(tx.view)

        endpoints: tuple[str, ...] = ()
        if client := await self._controller.read_latest(client_to_check):
            endpoints = await self._ask(client.discover_endpoints)
            trusted = ClusterSpec(sso=SsoSettings(provider=client.provider, endpoints=endpoints))
            await self._controller.read_latest(
                lambda view: reserved_hosts.check_new(view, view.settings, trusted)
            )
            await self._ask(client.check)
        return await self._controller.submit(self._permissions.authorized(peer, write))

    def _setting(self, view: View, wanted: SsoSettings, client_secret: str) -> tuple[SsoSettings, SecretSpec]:
        """Return the settings to store, and the client secret in plain text. Raises Invalid or Conflict."""
        check_settings(wanted)
        current = view.settings.sso.provider if view.settings.sso else SsoProvider()
        data = client_secret.encode()
        if not data and current.issuer == wanted.provider.issuer:
            data = self._client_secret(view, current)
        if not 0 < len(data) <= MAX_TEXT:
            raise Invalid(f"the provider needs a client secret of at most {MAX_TEXT} bytes")
        secret = secret_with(view, self._factory, data, current.secret, SSO_SECRET)
        return replace(wanted, provider=replace(wanted.provider, secret=secret.name)), secret

    def _client_secret(self, view: View, provider: SsoProvider) -> bytes:
        secret = view.by_name(Secret, provider.secret)
        return self._factory.content(secret) if secret else b""

    # ------------------------------------------------------------------------------ signing in

    async def begin(self, request: SsoRequest, peer: Peer) -> RedirectResponse:
        client = await self._current_client(request)
        endpoints = await self._ask(client.discover_endpoints)
        await self._controller.submit(lambda tx: _record_endpoints(tx, client.provider, endpoints))
        return RedirectResponse(url=await self._ask(lambda: client.authorization_url(request.browser_secret)))

    async def finish(self, request: SsoRequest, peer: Peer) -> SignInResponse:
        try:
            account, username = await self._identify(request)
            token = secrets.token_urlsafe(32)
            user = await self._controller.submit(lambda tx: _sign_in(tx, account, username, token))
            if user.sso is None or not user.sso.mapped:
                raise PermissionDenied(_unmapped(account, username))
        except (PermissionDenied, Invalid) as error:
            log.warning(
                "failed single sign-on from %r: %r", request.source[: handlers.MAX_SOURCE], str(error)
            )
            raise
        log.info("%s signed in through %s from %s", user.name, account.issuer, request.source)
        return SignInResponse(session=token, ends=self._clock.now() + handlers.IDLE_TIMEOUT)

    async def _identify(self, request: SsoRequest) -> tuple[SsoAccount, str]:
        client, state = await self._current_client(request), derived(request.browser_secret, "state")
        if not hmac.compare_digest(request.state.encode(), state.encode()):
            raise PermissionDenied(
                "this sign-in did not start in this browser, or a newer one has: try again"
            )
        if request.issuer not in ("", client.provider.issuer):
            raise PermissionDenied("the answer came from another provider: try again")
        found = await self._ask(
            lambda: client.identify(request.code, request.browser_secret, self._clock.now())
        )
        if state in self._finished:
            raise PermissionDenied("this sign-in was already used: try again")
        self._finished[state] = None
        if len(self._finished) > _REMEMBERED:
            del self._finished[next(iter(self._finished))]
        return found

    async def _current_client(self, request: SsoRequest) -> OidcClient:
        def read(view: View) -> OidcClient:
            if (settings := view.settings.sso) is None:
                raise Invalid("this cluster has no single sign-on")
            return _client(view, settings, self._client_secret(view, settings.provider))

        if len(request.browser_secret) < 32:
            raise PermissionDenied("this sign-in has expired, or did not start in this browser: try again")
        return await self._controller.read_latest(read)

    async def _ask[T](self, work: Callable[[], T]) -> T:
        if self._waiting >= MAX_WAITING:
            raise Conflict("too many sign-ins are waiting for the provider: try again in a moment")
        self._waiting += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, work)
        finally:
            self._waiting -= 1


def _client(view: View, settings: SsoSettings, client_secret: bytes) -> OidcClient:
    if not (host := view.settings.ui_domain):
        raise Invalid(
            "single sign-on needs a domain for the web UI: run `pyswarm swarm update --ui-domain HOST`"
        )
    ca = view.get(Issuer, CLUSTER_CA)
    return OidcClient(
        settings.provider,
        client_secret.decode(),
        f"https://{host}{CALLBACK_PATH}",
        ca.root if ca else "",
        maps_groups=bool(settings.groups),
        mapped_emails=tuple(settings.emails),
    )


def _record_endpoints(tx: Transaction, provider: SsoProvider, endpoints: tuple[str, ...]) -> None:
    """Reserve the hosts of endpoints that have moved, or are not recorded yet."""
    cluster = cluster_of(tx.view)
    if (sso := cluster.spec.sso) and sso.provider == provider and sso.endpoints != endpoints:
        tx.put(replace(cluster, spec=replace(cluster.spec, sso=replace(sso, endpoints=endpoints))))


def _sign_in(tx: Transaction, account: SsoAccount, username: str, token: str) -> User:
    """Store what the provider says about a person, and start her session if a mapping admits her."""
    settings, everyone = tx.view.settings.sso, handlers.users_of(tx.view)
    account = replace(
        account, groups=sso_users.kept_groups(tx.view, settings or SsoSettings(), account.groups)
    )
    identity = account.issuer, account.subject
    known = next(
        (each for each in everyone if each.sso and (each.sso.issuer, each.sso.subject) == identity), None
    )
    user = known or User(
        id=tx.view.new_id(), name=sso_users.new_name(account, username, everyone), created_at=tx.now
    )
    user = sso_users.with_roles(replace(user, sso=account), settings)
    if user.sso and user.sso.mapped:
        if known is None and len(everyone) >= handlers.MAX_USERS:
            _make_room(tx)
        handlers.start_session(tx, user, token)
    elif known:
        handlers.write_users(tx, handlers.with_user(everyone, user))
    return user


def _make_room(tx: Transaction) -> None:
    """Remove the provider's oldest user who has no role and no session. She loses nothing by that."""
    everyone = handlers.users_of(tx.view)
    idle = (u for u in everyone if u.sso and not u.grants and all(each.limit < tx.now for each in u.sessions))
    if (oldest := min(idle, key=lambda user: user.created_at, default=None)) is None:
        raise Invalid(
            f"a cluster can have at most {handlers.MAX_USERS} users: ask an administrator to remove one"
        )
    handlers.write_users(tx, [user for user in everyone if user is not oldest])


def _unmapped(account: SsoAccount, username: str) -> str:
    groups = f"the groups {', '.join(account.groups)[:500]}" if account.groups else "no groups"
    return (
        f"the account {username[:100] or account.subject} has no access to this cluster. The provider reports "
        f"{groups} and "
        f"{f'the verified address {account.email}' if account.email else 'no verified address'}: ask an "
        "administrator for a mapping"
    )
