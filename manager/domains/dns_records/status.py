"""Computes what users see of the DNS records: a domain's findings, and the records in a deploy's plan. Does no I/O."""

from collections.abc import Iterable, Iterator

from manager.core.state import View
from manager.domains.dns_records.reconciler import chosen
from manager.domains.routing import dns_names
from pyswarm.api import DomainState, PlannedRecords
from pyswarm.objects import DnsAddress, DnsName, Reason
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.domains.dns_providers import stop_reason
from pyswarm.rules.domains.dns_status import name_problem
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def finding(view: View, name: DnsName) -> tuple[DomainState, Reason] | None:
    """Return what keeps a name from having its records. Records of the user's own may still lead visitors to it."""
    if obstacle := _obstacle(view):
        return "warning", obstacle
    if problem := name_problem(name):
        return "warning", problem
    if name.take_over or not (name.published or name.alias_of):
        return "pending", reason(Code.DNS_PENDING)
    return None


def published(view: View, name: DnsName) -> tuple[str, ...]:
    """Return the addresses that the cluster has published for a name, or for the one that it is an alias of."""
    return (view.get(DnsName, name.alias_of) or name).published


def stopped(view: View) -> Reason | None:
    """Return the reason that each name has while the cluster writes no address records."""
    if (settings := view.settings.dns) is None or stop_reason(view.cluster) is None:
        return None
    return reason(Code.DNS_STOPPED, provider=settings.provider)


def _obstacle(view: View) -> Reason | None:
    if is_rehearsal(view.cluster):
        return reason(Code.DNS_PAUSED)
    return stopped(view) or (None if any(view.all(DnsAddress)) else reason(Code.DNS_NO_ADDRESS))


def planned(view: View, stack: str, services: Iterable[ServiceSpec]) -> Iterator[PlannedRecords]:
    """Yield the records for a deploy whose changes are staged in `view`."""
    if (settings := dns_names.record_settings(view)) is None:
        return
    served, obstacle = dns_names.hosts(view, settings), _obstacle(view)
    expected = [
        DnsAddress(
            id=each.id, reason=None if each.reason and each.reason.code == Code.PROXY_PENDING else each.reason
        )
        for each in view.all(DnsAddress)
    ]
    names = dns_names.map_record_names(view)
    for host in sorted(served.keys() & {names.get(r.host, r.host) for s in services for r in s.domains}):
        stored = view.get(DnsName, host)
        name = stored or DnsName(id=host)
        is_new = stored is None or (name.unused_since and not name.published)
        yield PlannedRecords(
            host=host,
            addresses=chosen(name.wanted, expected, lambda node_id: True) if is_new else name.wanted,
            action="create" if is_new else "keep",
            problem=str(obstacle or name_problem(name) or ""),
        )
    for name in sorted(view.all(DnsName), key=lambda each: each.id):
        if name.stack == stack and name.published and name.id not in served and not name.unused_since:
            problem = reason(Code.DNS_PAUSED) if is_rehearsal(view.cluster) else stopped(view) or ""
            yield PlannedRecords(
                host=name.id, addresses=name.published, action="remove", problem=str(problem)
            )
