"""Decides which hosts need a certificate, and where each comes from. Does no I/O."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import replace

from manager.core.state import View
from manager.domains.routing import ui_domain
from manager.domains.routing.previews import served_route
from pyswarm.objects import CertificateSource, Secret, Service
from pyswarm.rules.domains.dns_settings import zone_of
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.specs import AcmeSettings, Route, TlsMode
from pyswarm.transport.wire import to_bytes

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
_LOCAL = ("localhost", "internal")
"""The top-level domains whose hosts get their certificates from the cluster's own CA, unless a route sets `tls` to
`acme`."""
_NOT_PUBLIC = (
    *("local", "localdomain", "lan", "home", "corp", "arpa", "alt", "test", "invalid"),
    *("example", "example.com", "example.net", "example.org"),
)
"""Domains, in addition to `_LOCAL`, for which a public CA does not issue certificates, although a private ACME CA
may."""
_PRECEDENCE: tuple[TlsMode, ...] = ("secret", "acme", "cluster", "auto")
"""If routes of one host have different `tls` modes, the first of these wins."""


def routes(view: View) -> Iterator[tuple[Service, Route]]:
    """Yield every reverse proxy route (an entry of `x-pyswarm.domains`) in the cluster, with its service."""
    if ui := ui_domain.service(view):
        yield ui, ui.spec.domains[0]
    yield from (
        (service, served_route(view, service, route))
        for service in view.services_with_domains()
        if not service.pending_delete
        for route in service.spec.domains
    )


def wanted(view: View) -> dict[str, CertificateSource]:
    """Return the certificate source for each host that is served over HTTPS."""
    secure = [
        replace(route, host=certified_name(view, service, route)) if service.preview_of else route
        for service, route in routes(view)
        if route.tls != "off"
    ]
    secure += (r for s in view.services_handing_over() for r in s.outgoing_routes if r.tls != "off")
    secure.sort(key=lambda route: (_PRECEDENCE.index(route.tls), route.path), reverse=True)
    sources = {route.host: source_of(route, view.settings.acme) for route in secure}
    if host := view.settings.ui_domain:
        sources[host] = replace(sources[host], managers_only=True)
    return sources


def certified_name(view: View, service: Service, route: Route) -> str:
    """Return the id of a route's certificate. Previews share a wildcard if the cluster can get one, unless its key
    would be valid for the web UI."""
    if wildcard_for(route.host) == wildcard_for(view.settings.ui_domain or ""):
        return route.host
    acme = view.settings.acme
    shares = service.preview_of and (
        acme.dns_command or zone_of(view.settings.dns, route.host) or source_of(route, acme).kind == "cluster"
    )
    return wildcard_for(route.host) if shares else route.host


def source_of(route: Route, settings: AcmeSettings) -> CertificateSource:
    if route.tls == "secret":
        return CertificateSource(kind="secret", secrets=tuple(filter(None, (route.certificate, route.key))))
    if route.tls == "cluster" or (route.tls == "auto" and not _ca_may_sign(route.host, settings)):
        return CertificateSource(kind="cluster")
    return CertificateSource(kind="acme", directory=settings.directory or LETS_ENCRYPT)


def _ca_may_sign(host: str, settings: AcmeSettings) -> bool:
    if _under(host, _LOCAL):
        return False
    return bool(settings.directory) or is_public_name(host)


def is_public_name(host: str) -> bool:
    return "." in host.removeprefix("*.") and not _under(host, (*_LOCAL, *_NOT_PUBLIC))


def _under(host: str, zones: Iterable[str]) -> bool:
    return any(f".{host}".endswith(f".{zone}") for zone in zones)


def inputs(view: View, source: CertificateSource) -> str:
    """Return a digest of the settings and secrets that getting a certificate from this source depends on."""
    acme = view.settings.acme
    dns = view.settings.dns if source.kind == "acme" else None
    names = (acme.eab_secret,) if source.kind == "acme" else source.secrets
    ids = (secret.id for name in names if (secret := view.by_name(Secret, name)) is not None)
    parts = (to_bytes(source), to_bytes(acme) if source.kind == "acme" else b"", " ".join(ids).encode())
    if dns is not None:
        parts += (to_bytes(dns),)
    return hashlib.sha256(b"\0".join(parts)).hexdigest()[:16]
