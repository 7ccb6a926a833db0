"""Describes the DNS records that the cluster keeps, and how far a node has left them."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.api import DnsResponse, Domain, Withdrawal
from pyswarm.objects import DnsAddress, DnsName
from pyswarm.status.codes import Code

CONFLICTS = (Code.DNS_FOREIGN_RECORDS, Code.DNS_UNKNOWN_SETTINGS, Code.DNS_OTHER_CLUSTER, Code.DNS_BLOCKED)
NAME_PROBLEMS = (*CONFLICTS, Code.DNS_PENDING, Code.DNS_PAUSED, Code.DNS_NO_ADDRESS, Code.DNS_PROVIDER_FAILED)
"""The reasons for which a name lacks the records that it should have."""


def record_type(address: str) -> str:
    return "AAAA" if ":" in address else "A"


def withdrawal(
    node_id: str, addresses: Iterable[DnsAddress], names: Iterable[DnsName], now: float
) -> Withdrawal:
    """Return what remains of a node in DNS. An address that a name cannot do without is not waited for."""
    own = {each.id: each for each in addresses if each.node_id == node_id}
    stale = [name for name in names if any(a in own and a not in name.wanted for a in name.published)]
    return Withdrawal(
        pending=bool(stale),
        seconds=max([0.0, *(each.cached_until - now for each in own.values())]),
        error=next((name.reason.text for name in stale if name.reason is not None), ""),
    )


def address_state(address: DnsAddress, state: DnsResponse) -> str:
    """Return whether an address is in the records, or why not."""
    listed = any(address.id in name.published for name in state.names)
    if address.reason is None:
        return "published" if listed else "ready"
    if address.reason.code == Code.PROXY_PENDING:
        return "waiting for its proxy" if state.names else "waiting for a domain"
    text = address.reason.text
    if address.returns_at:
        text = f"it works again, and returns in {max(address.returns_at - state.now, 0):.0f} s"
    if listed:
        return f"still published, although {text}"
    cached = address.cached_until - state.now
    return f"withdrawn: {text}" + (f" (cached for {cached:.0f} s)" if cached >= 1 else "")


def name_state(name: DnsName) -> str:
    if name.reason is not None:
        return "failed" if name.reason.code == Code.DNS_PROVIDER_FAILED else "conflict"
    if name.unused_since:
        return "unused"
    return "current" if name.published and name.published == name.wanted else "pending"


def is_publishing(domain: Domain) -> bool:
    return any(why.code == Code.DNS_PENDING for why in domain.reasons)
