"""Computes what users see of the DNS records: a domain's findings, and the records in a deploy's plan. Does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from manager.orchestrator.dns_names import chosen
from manager.routing import dns_names
from manager.state import View
from pyswarm.api import DomainState, PlannedRecords
from pyswarm.objects import DnsAddress, DnsName, Reason
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.rehearsal import is_rehearsal


def finding(view: View, name: DnsName) -> tuple[DomainState, Reason] | None:
    """Return what keeps a name from having its records. Records of the user's own may still lead visitors to it."""
    if obstacle := _obstacle(view):
        return "warning", obstacle
    if name.reason is not None and (not name.take_over or name.reason.code == Code.DNS_PROVIDER_FAILED):
        return "warning", name.reason
    if name.take_over or not name.published:
        return "pending", reason(Code.DNS_PENDING)
    return None


def _obstacle(view: View) -> Reason | None:
    if is_rehearsal(view.cluster):
        return reason(Code.DNS_PAUSED)
    return reason(Code.DNS_NO_ADDRESS) if next(view.all(DnsAddress), None) is None else None


def planned(view: View, stack: str, stack_hosts: Collection[str]) -> Iterator[PlannedRecords]:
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
    for host in sorted(served.keys() & stack_hosts):
        name = view.get(DnsName, host) or DnsName(id=host)
        yield PlannedRecords(
            host=host,
            addresses=name.wanted or chosen((), expected, lambda node_id: True),
            action="keep" if name.published else "create",
            problem=str(obstacle or name.reason or ""),
        )
    for name in view.all(DnsName):
        if name.stack == stack and name.published and name.id not in served and not name.unused_since:
            yield PlannedRecords(host=name.id, addresses=name.published, action="remove")
