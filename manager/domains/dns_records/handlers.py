"""The Control methods for the DNS provider and its records."""

from dataclasses import dataclass, replace

from manager.auth import reserved_secrets
from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains.dns_records import access_check, provider
from manager.domains.dns_records.provider import Account, Connect
from manager.domains.routing.dns_names import choose_record_name, map_record_names
from manager.query import cluster_of
from manager.secrets.changes import remove_if_unused
from manager.secrets.setting_secrets import DNS_SECRET, DNS_SECRET_LABEL, secret_with
from pyswarm.api import DnsResponse, Empty, SetUpDnsRequest, TakeOverDnsNameRequest
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Conflict, NoSuchObject
from pyswarm.objects import DnsAddress, DnsName, Secret
from pyswarm.plumbing.clock import Clock
from pyswarm.rules import validate
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.domains import dns_providers
from pyswarm.specs import ClusterSpec, SecretSpec
from pyswarm.status.wording import advice
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class DnsService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    connect: Connect = provider.connect

    async def status(self, request: Empty, peer: Peer) -> DnsResponse:
        def read(view: View) -> DnsResponse:
            access = self.permissions.access(view, peer)
            visible = filter(access.sees, view.services_with_domains())
            hosts = {choose_record_name(view, s, route.host) for s in visible for route in s.routes}
            names = (
                name for name in view.all(DnsName) if name.id in hosts or access.may("viewer", name.stack)
            )
            return DnsResponse(
                settings=view.settings.dns,
                addresses=tuple(sorted(view.all(DnsAddress), key=lambda each: each.id)),
                names=tuple(sorted(names, key=lambda each: each.id)),
                now=self.clock.now(),
                stopped=dns_providers.stop_reason(view.cluster),
            )

        return await self.controller.read_latest(read)

    async def set_up(self, request: SetUpDnsRequest, peer: Peer) -> DnsResponse:
        spec, secret = await self.controller.read_latest(lambda view: self._setting(view, request))
        if spec.dns is not None and secret is not None:
            await access_check.check(Account(spec.dns, secret.data), self.connect)

        def write(tx: Transaction) -> None:
            spec, secret = self._setting(tx.view, request)
            if secret is not None and tx.view.by_name(Secret, secret.name) is None:
                self.factory.secret(tx, replace(secret, labels={DNS_SECRET_LABEL: "true"}))
            previous = tx.view.settings.dns
            tx.put(replace(cluster_of(tx.view), spec=spec, dns_stop=None))
            if previous is not None:
                _remove_own_secret(tx, tx.view.by_name(Secret, previous.secret))

        await self.controller.submit(self.permissions.authorized(peer, write))
        return await self.status(Empty(), peer)

    def _setting(self, view: View, request: SetUpDnsRequest) -> tuple[ClusterSpec, SecretSpec | None]:
        """Return the cluster's settings after the request, and the provider's secret in plain text."""
        current, secret, settings = view.settings, None, None
        if request.settings.provider:
            secret = self._secret(view, request)
            validate.secret(secret)
            settings = replace(
                request.settings, secret=secret.name, zones=tuple(sorted({*request.settings.zones}))
            )
        spec = replace(current, dns=settings)
        validate.cluster(spec)
        if settings is not None:
            _check_consent(view, request)
        reserved_secrets.check_new(view, current, spec)
        return spec, secret

    def _secret(self, view: View, request: SetUpDnsRequest) -> SecretSpec:
        if request.secret_data:
            current = view.settings.dns.secret if view.settings.dns is not None else ""
            return secret_with(view, self.factory, request.secret_data, current, DNS_SECRET)
        if (existing := view.by_name(Secret, request.settings.secret)) is None:
            raise NoSuchObject("secret", request.settings.secret)
        return replace(existing.spec, data=self.factory.content(existing))

    async def take_over(self, request: TakeOverDnsNameRequest, peer: Peer) -> Empty:
        def write(tx: Transaction) -> None:
            if rehearsal.is_rehearsal(tx.view.cluster):
                raise Conflict(rehearsal.WARNING)
            names = {name.id: name for name in tx.view.all(DnsName) if not name.unused_since}
            host = map_record_names(tx.view).get(request.host, request.host)
            if host not in names:
                raise NoSuchObject("domain in the DNS provider's zones", host, did_you_mean(host, names))
            tx.put(replace(names[host], take_over=True))

        await self.controller.submit(self.permissions.authorized(peer, write))
        return Empty()


def _remove_own_secret(tx: Transaction, secret: Secret | None) -> None:
    if secret is not None and DNS_SECRET_LABEL in secret.spec.labels:
        remove_if_unused(tx, secret)


def _check_consent(view: View, request: SetUpDnsRequest) -> None:
    """Raise Conflict if the request takes a risk that the user has not accepted."""
    current, wanted = view.settings.dns, request.settings
    same_provider = current is not None and current.provider == wanted.provider
    stop = cluster_of(view).dns_stop if same_provider and not request.resume else None
    if risk := stop or (None if request.allow_untested else dns_providers.new_risk(current, wanted)):
        raise Conflict(f"{risk}. {advice(risk)}")
