"""Prometheus metrics for the state of domains and their certificates."""

from collections.abc import Iterator, Sequence

from prometheus_client.core import GaugeMetricFamily, Metric

from pyswarm.api import Domain
from pyswarm.rules.domains.descriptions import is_unhealthy
from pyswarm.status.codes import Code


def certificate_families(domains: Sequence[Domain]) -> Iterator[Metric]:
    unhealthy = GaugeMetricFamily(
        "pyswarm_domain_unhealthy",
        "Whether the domain's state is Warning or Failed; the reason label says why",
        labels=("host", "path", "reason"),
    )
    for domain in domains:
        has_problem = is_unhealthy(domain)
        unhealthy.add_metric(
            (domain.host, domain.path, domain.reasons[0].code if has_problem else ""), has_problem
        )
    labels = ("host", "source")
    expiry = GaugeMetricFamily(
        "pyswarm_certificate_expiry_time_seconds",
        "When the host's certificate expires, in Unix time",
        labels=labels,
    )
    expiring = GaugeMetricFamily(
        "pyswarm_certificate_expiring",
        "Whether the host's certificate expires soon, or has expired",
        labels=labels,
    )
    failing = GaugeMetricFamily(
        "pyswarm_certificate_failing",
        "Whether the last attempt to get the host's certificate failed",
        labels=labels,
    )
    for domain in {domain.host: domain for domain in domains if domain.tls != "off"}.values():
        values, codes = (domain.host, domain.tls), {reason.code for reason in domain.reasons}
        if domain.not_after:
            expiry.add_metric(values, domain.not_after)
        expiring.add_metric(values, bool(codes & {Code.CERTIFICATE_EXPIRING, Code.CERTIFICATE_EXPIRED}))
        failing.add_metric(values, domain.attempt_failed)
    yield from (unhealthy, expiry, expiring, failing)
