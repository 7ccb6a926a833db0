"""Prometheus metrics for the requests to each domain."""

from collections.abc import Iterator, Sequence

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from pyswarm.api import Domain

_LABELS = ("host", "path", "service_name", "node_name")
"""Each node has its own series, because its counters reset when its agent restarts."""


def traffic_families(domains: Sequence[Domain]) -> Iterator[Metric]:
    requests = CounterMetricFamily(
        "pyswarm_domain_requests", "Requests that the node's proxy answered for the domain", labels=_LABELS
    )
    errors = CounterMetricFamily(
        "pyswarm_domain_errors",
        "Responses for the domain with a 4xx or 5xx status",
        labels=(*_LABELS, "code"),
    )
    latency = GaugeMetricFamily(
        "pyswarm_domain_response_seconds",
        "Mean time until a task's response headers, over the last 1,024 requests",
        labels=_LABELS,
    )
    for domain in domains:
        for traffic in domain.traffic:
            labels = (domain.host, domain.path, domain.service, traffic.node)
            requests.add_metric(labels, traffic.requests)
            errors.add_metric((*labels, "4xx"), traffic.client_errors)
            errors.add_metric((*labels, "5xx"), traffic.errors)
            latency.add_metric(labels, traffic.latency)
    yield from (requests, errors, latency)
