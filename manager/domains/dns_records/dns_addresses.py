"""Decides whether a node's address belongs in the DNS records. Does no I/O.

An address leaves at once when its node or proxy fails, and returns once it has been stable. That time doubles with each
failure, so a flapping node changes the records ever more rarely."""

from dataclasses import replace

from pyswarm.objects import DnsAddress, Node, NodeState, ProxyReport, Reason
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

STABLE, MAX_STABLE = 30.0, 1800.0
"""The seconds for which an address must work after its first failure, and after many."""
FORGIVEN = 2 * 3600.0
"""Seconds without a failure after which the earlier ones no longer count."""
WORKING = (Code.DNS_RECOVERING, Code.DNS_NODE_DRAINED, Code.DNS_NODE_LEAVING, Code.DNS_NODE_REBOOTING)
"""The reasons for which an address is left out although it answers."""
_PROXY_FAILURES = (Code.PROXY_FAILED, Code.PROXY_NOT_INSTALLED, Code.PROXY_PORT_HELD)


def advanced(
    address: DnsAddress, node: Node, report: ProxyReport | None, answers: bool | None, now: float
) -> DnsAddress:
    """Return the address with its current state. `answers` is the result of its probes.

    A missing report or result changes nothing: a new leader has none yet, and a proxy outlives its agent's restart."""
    if failure := _failure(node, report, answers):
        return _failed(address, failure, now)
    if node.leaves_for_reboot:
        return replace(address, reason=reason(Code.DNS_NODE_REBOOTING), returns_at=0.0)
    if node.empties or now < address.leaving_until:
        code = Code.DNS_NODE_DRAINED if node.empties else Code.DNS_NODE_LEAVING
        return replace(address, reason=reason(code), returns_at=0.0)
    if address.reason is None or report is None or not report.routes or (address.probed and answers is None):
        return address
    if address.must_recover:
        wait = min(STABLE * 2 ** min(address.failures - 1, 10), MAX_STABLE)
        if now < (returns_at := address.returns_at or now + wait):
            return replace(address, reason=reason(Code.DNS_RECOVERING), returns_at=returns_at)
    return replace(address, reason=None, must_recover=False, returns_at=0.0)


def _failure(node: Node, report: ProxyReport | None, answers: bool | None) -> Reason | None:
    if node.status.state in (NodeState.DOWN, NodeState.DISCONNECTED):
        return reason(Code.DNS_NODE_DOWN)
    problems = report.problems if report is not None else ()
    if problem := next((each for each in problems if each.code in _PROXY_FAILURES), None):
        return replace(problem, since=0.0)
    return reason(Code.DNS_NO_ANSWER) if answers is False else None


def _failed(address: DnsAddress, failure: Reason, now: float) -> DnsAddress:
    if address.reason is None:
        earlier = address.failures if now - address.failed_at < FORGIVEN else 0
        address = replace(address, failures=earlier + 1, failed_at=now, must_recover=True)
    return replace(address, reason=failure, returns_at=0.0)
