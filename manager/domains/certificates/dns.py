"""Interprets the DNS answer for a name whose HTTP challenge failed: whether it explains the failure, and whether it
justifies an early retry. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_network

from manager.core.state import View
from manager.domains.certificates import schedule
from pyswarm.objects import Certificate, Reason
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.rules.networks.node_addresses import known_addresses
from pyswarm.specs import ProxySettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

PROMPT_RETRIES = 3
"""The number of changed answers that are retried at once. Later ones wait ever longer: some names rotate through
addresses forever, and Let's Encrypt pauses a name after too many consecutive failures."""
PROMPT_RETRIES_AT_CLUSTER = 20
"""The same limit for an answer that changes from other addresses to the cluster's."""
_WRONG_SERVER = ("connection", "unauthorized", "incorrectResponse", "tls")
"""The ACME error types (RFC 8555, 6.7) that a wrong address can cause."""


def hint(view: View, host: str, addresses: Sequence[str], error_type: str) -> Reason | None:
    """Return the DNS problem that probably caused an ACME error, or None.

    IPv6 addresses are never blamed, and public ones only if a public address of every node is known."""
    if not addresses:
        return reason(Code.DOMAIN_NOT_RESOLVED, host=host) if error_type == "dns" else None
    behind_nat = not all(any(map(_is_public, known_addresses(node))) for node in view.nodes())
    foreign = [address for address in _foreign(view, addresses) if not (behind_nat and _is_public(address))]
    if not foreign or error_type not in _WRONG_SERVER:
        return None
    return reason(Code.DOMAIN_RESOLVES_ELSEWHERE, host=host, address=", ".join(foreign))


def _is_public(address: str) -> bool:
    parsed = parse_ip(address)
    return parsed is not None and parsed.version == 4 and parsed.is_global


def _foreign(view: View, addresses: Sequence[str]) -> list[str]:
    """Return the IPv4 addresses that belong neither to a node nor to a configured CDN or load balancer."""
    nodes = {address for node in view.nodes() for address in known_addresses(node)}
    proxy = view.settings.proxy or ProxySettings()
    ranges = [ip_network(text, strict=False) for text in (*proxy.trusted_proxies, *proxy.proxy_protocol_from)]
    return [
        str(address)
        for address in map(ip_address, addresses)
        if address.version == 4 and str(address) not in nodes and not any(address in cidr for cidr in ranges)
    ]


def is_watched(record: Certificate) -> bool:
    """Return whether the record waits after a failure that a DNS change could fix."""
    if record.unused or record.order is not None or (failure := record.reason) is None:
        return False
    return failure.code == Code.DOMAIN_NOT_RESOLVED or (
        failure.code == Code.CHALLENGE_FAILED and failure.argument("challenge") == "http-01"
    )


def early_retry(view: View, host: str, addresses: Sequence[str], now: float) -> Certificate | None:
    """Return the host's record with its retry due now, if its addresses have changed and the limits allow it."""
    record = view.get(Certificate, host)
    if record is None or not is_watched(record) or not addresses or set(addresses) == set(record.addresses):
        return None
    if not schedule.allowed_at(record.failed_at) <= now < record.retry_at:
        return None
    retry = replace(record, retry_at=now, dns_retries=record.dns_retries + 1)
    arrived = _foreign(view, record.addresses) and not _foreign(view, addresses)
    if record.dns_retries < (PROMPT_RETRIES_AT_CLUSTER if arrived else PROMPT_RETRIES):
        # The back-off starts again, because the CA may still have the old answer in its cache.
        return replace(retry, failures=0)
    pause = min(2**record.dns_retries, schedule.DAY / schedule.MINUTE) * schedule.MINUTE
    return retry if now >= max(record.failed_at, default=0.0) + pause else None
