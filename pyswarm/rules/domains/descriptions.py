"""Describes a domain and its certificate, for `domain ls`, `why`, `doctor` and the web UI."""

import time
from collections.abc import Iterable

from pyswarm.api import Domain
from pyswarm.docker import human
from pyswarm.objects import Cluster, Service
from pyswarm.rules.domains import dns_status
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice

_WRONG_RECORDS = (Code.DOMAIN_NOT_RESOLVED, Code.DOMAIN_RESOLVES_ELSEWHERE)


def is_unhealthy(domain: Domain) -> bool:
    return domain.state in ("warning", "failed")


def needs_attention(domain: Domain) -> bool:
    return is_unhealthy(domain) or dns_status.is_blocked(domain)


def certificate(domain: Domain) -> str:
    """Return where the domain's certificate comes from, in a few words."""
    if domain.tls == "acme":
        return domain.issuer or "ACME"
    return {"cluster": "cluster CA", "secret": "secret", "off": "none"}[domain.tls]


def expiry(domain: Domain, now: float) -> str:
    """Return when the domain's certificate expires, such as `in 89 days`; "" if it has none."""
    return _relative(domain.not_after, now) if domain.not_after else ""


def problem(domain: Domain) -> str:
    """Return why the domain is not ready; "" if it is."""
    return "; ".join(dict.fromkeys(each.text for each in domain.reasons))


def remedy(domain: Domain, now: float) -> str:
    """Return what to do about a domain that needs attention, and when the cluster tries again by itself."""
    records = dns_status.domain_problem(domain)
    others = [why for why in domain.reasons if why != records]
    if dns_status.is_blocked(
        domain
    ):  # the advice to edit the records by hand would contradict that for `records`
        others = [why for why in others if not any(map(why.find, _WRONG_RECORDS))]
    sentences = [advice(records, name=domain.host), advice(*others, name=domain.host)]
    if others and others[0].code == Code.REQUESTS_FAIL:
        sentences[1] = advice(others[0], name=domain.service)
    if domain.tls == "acme" and domain.attempt_failed and domain.renew_at > now:
        when = _relative(domain.renew_at, now)
        sentences.append(f"The next attempt is {when}; `pyswarm domain renew {domain.host}` starts it now.")
    return " ".join(filter(None, dict.fromkeys(sentences)))


def utc(timestamp: float) -> str:
    """Format a time in UTC, for stored messages, in which a relative time would go stale."""
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(timestamp))


def _relative(timestamp: float, now: float) -> str:
    days = abs(timestamp - now) / 86_400
    span = f"{days:.0f} days" if days >= 2 else human.duration(abs(timestamp - now)).lower()
    return f"in {span}" if timestamp > now else f"{span} ago"


def has_domains(cluster: Cluster | None, services: Iterable[Service]) -> bool:
    """Return whether the web UI or any service has a domain."""
    return bool(cluster and cluster.spec.ui_domain) or any(service.routes for service in services)
