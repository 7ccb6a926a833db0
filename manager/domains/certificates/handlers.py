"""The Control service's methods for domains and their certificates."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from manager.auth.rbac import access_of
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains.certificates import pem, schedule, status
from manager.domains.routing import certificate_sources
from pyswarm.api import DomainCAResponse, DomainsResponse, Empty, RenewCertificateRequest
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.objects import Certificate, ProxyReport
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class DomainService:
    controller: Controller
    clock: Clock
    reports: Mapping[str, ProxyReport]
    seal: Callable[[bytes], bytes]

    async def domains(self, request: Empty, peer: Peer) -> DomainsResponse:
        def read(view: View) -> DomainsResponse:
            now = self.clock.now()
            return DomainsResponse(
                domains=status.domains(view, self.reports, now, access_of(view, peer, now).sees)
            )

        return await self.controller.read_latest(read)

    async def domain_ca(self, request: Empty, peer: Peer) -> DomainCAResponse:
        """Return the root certificate of the cluster's own CA for domains (HTTPS). The first call creates the CA, so
        that clients can trust it before any deploy."""
        issuer = await self.controller.submit(lambda tx: pem.cluster_ca(tx, self.seal))
        return DomainCAResponse(root=issuer.root)

    async def renew_certificate(self, request: RenewCertificateRequest, peer: Peer) -> Empty:
        """Order a host's certificate now. The caller must be an operator of a service with that host."""
        await self.controller.submit(lambda tx: stage_renewal(tx, request, peer))
        return Empty()


def stage_renewal(tx: Transaction, request: RenewCertificateRequest, peer: Peer) -> None:
    access = access_of(tx.view, peer, tx.now)
    seen = {
        route.host: (service, route)
        for service, route in certificate_sources.routes(tx.view)
        if access.sees(service)
    }
    if request.host not in seen:
        raise NoSuchObject("domain", request.host, did_you_mean(request.host, seen))
    service, route = seen[request.host]
    access.authorize_owner(service)
    record = tx.view.get(Certificate, certificate_sources.certified_name(tx.view, service, route))
    if record is None or record.unused:
        raise Invalid(f"{request.host} has no certificate, because its routes have `tls: off`")
    tx.put(schedule.renewing_now(record))
