"""A cluster with three domains: one is ready, one is about to expire, and one has failed to get a certificate."""

import time
from dataclasses import replace

from manager.domains.certificates.schedule import DAY
from pyswarm.objects import (
    AllocatedPool,
    Certificate,
    CertificateSource,
    Cluster,
    NetworkAttachment,
    ProxyReport,
    RouteTraffic,
    TaskState,
)
from pyswarm.specs import Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.certificate_leader import NODE, site
from tests.unit.leader import task
from tests.unit.rounds import network

NOW = time.time()
_PROXIED = (NetworkAttachment(network_id="ingress", addresses=("10.0.0.5/24",)),)
_ACME = CertificateSource(kind="acme", directory="https://ca.internal/directory")
_OWN = CertificateSource(kind="secret", secrets=("tls",))
_ELSEWHERE = reason(Code.DOMAIN_RESOLVES_ELSEWHERE, host="blog.example.com", address="192.0.2.7")


def _issued(host: str, source: CertificateSource, days: float) -> Certificate:
    return Certificate(
        id=host,
        source=source,
        issued_by=source,
        chain="chain",
        key=b"private key",
        issuer="Test CA",
        not_before=NOW + (days - 90) * DAY,
        not_after=NOW + days * DAY,
        renew_at=NOW + (days - 30) * DAY,
    )


OBJECTS = (
    Cluster(id="c1"),
    NODE,
    replace(
        network("ingress", ingress=True), pools=(AllocatedPool(subnet="10.0.0.0/24", gateway="10.0.0.1"),)
    ),
    site(
        "shop.example.com",
        Route(host="old.example.com", tls="secret", certificate="tls"),
        name="shop_web",
        stack="shop",
    ),
    site("blog.example.com", name="blog_web", stack="blog"),
    replace(
        task("t1", NODE.id, TaskState.RUNNING, "shop_web"),
        service_name="shop_web",
        spec_version=1,
        networks=_PROXIED,
    ),
    replace(
        task("t2", NODE.id, TaskState.RUNNING, "blog_web"),
        service_name="blog_web",
        spec_version=1,
        networks=_PROXIED,
    ),
    _issued("shop.example.com", _ACME, 80),
    _issued("old.example.com", _OWN, 5),
    Certificate(
        id="blog.example.com",
        source=_ACME,
        failures=4,
        retry_at=NOW + 3 * DAY,
        reason=reason(Code.CHALLENGE_FAILED, _ELSEWHERE, challenge="http-01", detail="<b>timeout</b>"),
    ),
)
REPORT = ProxyReport(
    certificates=("shop.example.com", "old.example.com"),
    routes=(
        RouteTraffic(service_id="shop_web", host="shop.example.com", requests=1200, errors=3, latency=0.012),
        RouteTraffic(service_id="shop_web", host="old.example.com"),
        RouteTraffic(service_id="blog_web", host="blog.example.com"),
    ),
)
