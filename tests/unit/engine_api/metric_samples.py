"""Reads metrics with Prometheus's own parser."""

from prometheus_client.parser import text_string_to_metric_families

Samples = dict[tuple[str, frozenset[tuple[str, str]]], float]


def samples(text: str) -> Samples:
    families = text_string_to_metric_families(text)
    return {(s.name, frozenset(s.labels.items())): s.value for family in families for s in family.samples}


def value(found: Samples, metric: str, **labels: str) -> float:
    """Return the value of the only sample that has this name and at least these labels."""
    (hit,) = [v for (n, given), v in found.items() if n == metric and labels.items() <= dict(given).items()]
    return hit
