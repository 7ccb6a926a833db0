"""Describes the DNS records that the cluster keeps, and how far a node has left them."""

from collections.abc import Iterable, Mapping, Sequence

from pyswarm.api import DnsResponse, Domain, PlannedRecords, Withdrawal
from pyswarm.objects import DnsAddress, DnsName, Reason
from pyswarm.status.codes import Code

CONFLICTS = (
    Code.DNS_FOREIGN_RECORDS,
    Code.DNS_UNKNOWN_SETTINGS,
    Code.DNS_OTHER_CLUSTER,
    Code.DNS_BLOCKED,
    Code.DNS_DELEGATED,
    Code.DNS_NAME_IN_USE,
    Code.DNS_HIDES_WILDCARD,
)
_STATES: Mapping[str, str] = {
    **dict.fromkeys(CONFLICTS, "conflict"),
    Code.DNS_PENDING: "pending",
    Code.DNS_PAUSED: "paused",
    Code.DNS_NO_ADDRESS: "no address",
    Code.DNS_PROVIDER_FAILED: "failed",
    Code.DNS_STOPPED: "stopped",
}
NAME_PROBLEMS = tuple(_STATES)
"""The reasons for which a name lacks the records that it should have."""


def record_type(address: str) -> str:
    return "AAAA" if ":" in address else "A"


def by_type(addresses: Sequence[str]) -> list[str]:
    """Return a text for each type of record, such as `A 192.0.2.1, 192.0.2.2`."""
    groups = {kind: [ip for ip in addresses if record_type(ip) == kind] for kind in ("A", "AAAA")}
    return [f"{kind} {', '.join(group)}" for kind, group in groups.items() if group]


def ttl_text(requested: int, names: Iterable[DnsName]) -> str:
    """Return the TTL that the records have at the provider, and the requested one if it differs."""
    ttls = sorted({name.ttl for name in names if name.published})
    if ttls in ([], [requested]):
        return f"TTL {requested}s"
    actual = " or ".join(f"{ttl}s" if ttl else "chosen by the provider" for ttl in ttls)
    return f"TTL {actual} ({requested}s requested)"


def records_line(records: PlannedRecords) -> str:
    """Return a deploy's line for a host's records, or "" if they do not change. Its outcome explains a problem."""
    if records.problem or records.action == "keep":
        return ""
    if records.action == "remove":
        return f"Removing DNS records for {records.host} after five TTLs"
    addresses = f" ({', '.join(records.addresses)})" if records.addresses else ""
    return f"Creating DNS records for {records.host}{addresses}"


def withdrawal(
    node_id: str, addresses: Iterable[DnsAddress], names: Iterable[DnsName], now: float
) -> Withdrawal:
    """Return what remains of a node in DNS. An address that a name cannot do without is not waited for."""
    names = [name for name in names if name.published]
    own = {
        address.id: address
        for address in addresses
        if address.node_id == node_id and not (names and all(address.id in name.wanted for name in names))
    }
    stale = [name for name in names if any(a in own and a not in name.wanted for a in name.published)]
    return Withdrawal(
        pending=bool(stale),
        seconds=max([0.0, *(each.cached_until - now for each in own.values())]),
        error=next(
            (name.reason.text for name in stale if name.reason and name.reason.code not in CONFLICTS), ""
        ),
    )


def address_state(address: DnsAddress, state: DnsResponse) -> str:
    """Return whether an address is in the records, or why not."""
    listed = any(address.id in name.published for name in state.names)
    if address.reason is None:
        return "published" if listed else "ready"
    if address.reason.code == Code.PROXY_PENDING and not listed:
        return "waiting for its proxy" if state.names else "waiting for a domain"
    text = address.reason.text
    if address.returns_at:
        text = f"it works again, and returns in {max(address.returns_at - state.now, 0):.0f} s"
    if listed:
        error = withdrawal(address.node_id, state.addresses, state.names, state.now).error
        return f"still published, although {text}" + (f" ({error})" if error else "")
    cached = address.cached_until - state.now
    return f"withdrawn: {text}" + (f" (cached for {cached:.0f} s)" if cached >= 1 else "")


def unreachable_addresses(state: DnsResponse | None) -> list[DnsAddress]:
    """Return the addresses that fail their probes although nothing else is wrong with their nodes."""
    addresses = state.addresses if state is not None else ()
    return [each for each in addresses if each.reason and each.reason.code == Code.DNS_NO_ANSWER]


def name_problem(name: DnsName) -> Reason | None:
    """Return the name's provider error or conflict. A conflict ends once the name is taken over or unused."""
    ended = name.take_over or name.unused_since
    return None if ended and name.reason and name.reason.code in CONFLICTS else name.reason


def name_state(name: DnsName) -> str:
    if problem := name_problem(name):
        return _STATES.get(problem.code, "failed")
    if name.unused_since:
        return "unused"
    if name.alias_of:
        return f"alias of {name.alias_of}"
    return (
        "published" if name.published and name.published == name.wanted and not name.take_over else "pending"
    )


def domain_problem(domain: Domain) -> Reason | None:
    """Return why a domain lacks the records that it should have."""
    return next((why for why in domain.reasons if domain.dns_zone and why.code in NAME_PROBLEMS), None)


def domain_state(domain: Domain) -> str:
    """Return the state of a domain's records in a word or two; "" if the cluster does not keep them."""
    if problem := domain_problem(domain):
        return _STATES[problem.code]
    return "published" if domain.dns_zone else ""


def is_blocked(domain: Domain) -> bool:
    """Return whether a conflict or the provider's error keeps a domain from getting its first address."""
    return not domain.dns_addresses and domain_state(domain) in ("conflict", "failed", "stopped")


def may_resolve(domain: Domain) -> bool:
    """Return whether DNS may lead visitors to the domain. Records that the user has made can do so too."""
    problem = None if domain.dns_addresses else domain_problem(domain)
    return problem is None or problem.code not in (Code.DNS_PROVIDER_FAILED, Code.DNS_OTHER_CLUSTER)


def is_publishing(domain: Domain) -> bool:
    return any(why.code == Code.DNS_PENDING for why in domain.reasons)
