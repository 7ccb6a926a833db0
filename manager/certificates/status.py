"""The status of each route: its certificate, its tasks, and the proxies that serve it. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from manager.certificates import schedule, sources
from manager.dispatcher.members import serves_ingress
from manager.state import View
from pyswarm.api import Domain, DomainState
from pyswarm.objects import Certificate, ProxyReport, Reason, RouteTraffic, Service, Task, TaskState
from pyswarm.specs import STACK_LABEL, Route
from pyswarm.status.codes import Code
from pyswarm.status.domains import utc
from pyswarm.status.reasons import reason
from pyswarm.status.tasks import running

EXPIRY_WARNING = 21 * schedule.DAY
"""A certificate is expiring with this many seconds left, or with a seventh of its life if that is less. Renewal starts
earlier, so this means that it is failing, or that the certificate is the user's own."""
_SEVERITY: tuple[DomainState, ...] = ("failed", "pending", "warning", "idle")
_Finding = tuple[DomainState, Reason]


def domains(
    view: View, reports: Mapping[str, ProxyReport], now: float, sees: Callable[[Service], bool]
) -> tuple[Domain, ...]:
    """Return the routes of the services that pass `sees`. `reports` has the latest report of each node's proxy."""
    proxies = _Proxies(view, reports)
    found = (
        _domain(view, service, route, proxies, now)
        for service, route in sources.routes(view)
        if sees(service)
    )
    return tuple(sorted(found, key=lambda each: (each.host, each.path)))


class _Proxies:
    """The reports of the nodes that should serve domains, indexed once for all routes."""

    def __init__(self, view: View, reports: Mapping[str, ProxyReport]) -> None:
        nodes = [node.id for node in view.nodes() if view.is_ready(node.id) and serves_ingress(view, node)]
        self.traffic: dict[tuple[str, str], list[RouteTraffic]] = defaultdict(list)
        self._working: list[tuple[set[tuple[str, str]], set[str]]] = []
        troubled: dict[Reason, list[str]] = defaultdict(list)
        for id, report in ((id, reports[id]) for id in nodes if id in reports):
            for each in report.routes:
                self.traffic[each.host, each.path].append(replace(each, node=view.hostname(id)))
            for problem in report.problems:
                troubled[replace(problem, since=0.0)].append(view.hostname(id))
            if not report.problems:
                self._working.append(({(r.host, r.path) for r in report.routes}, set(report.certificates)))
        self._problems = [
            reason(Code.PROXY_PROBLEM, problem, nodes=", ".join(sorted(names)))
            for problem, names in troubled.items()
        ]

    def findings(self, route: Route, certified: bool) -> Iterator[_Finding]:
        for problem in self._problems:
            yield "warning" if self._working else "failed", problem
        serving = [
            (route.host, route.path) in routes and (not certified or route.host in certificates)
            for routes, certificates in self._working
        ]
        if not all(serving) or not (serving or self._problems):
            yield "pending", reason(Code.PROXY_PENDING)


def _domain(view: View, service: Service, route: Route, proxies: _Proxies, now: float) -> Domain:
    record = view.get(Certificate, route.host) if route.tls != "off" else None
    tasks = sum(_healthy(view, task) for task in view.tasks_of_service(service.id))
    findings = [
        *(_of_certificate(record, now) if record is not None else ()),
        *proxies.findings(route, record is not None and bool(record.chain)),
    ]
    if not tasks and not route.redirect:
        findings.append(("idle", reason(Code.NO_HEALTHY_TASK, service=service.spec.name)))
    findings.sort(key=lambda each: _SEVERITY.index(each[0]))
    traffic = proxies.traffic.get((route.host, route.path), ())
    domain = Domain(
        host=route.host,
        path=route.path,
        service_id=service.id,
        service=service.spec.name,
        stack=service.spec.labels.get(STACK_LABEL, ""),
        state=findings[0][0] if findings else "ready",
        reasons=tuple(why for _, why in findings),
        tasks=tasks,
        requests=sum(each.requests for each in traffic),
        errors=sum(each.errors for each in traffic),
        latency=_mean_latency(traffic),
        traffic=tuple(traffic),
    )
    if record is None:
        return domain
    return replace(
        domain,
        tls=record.source.kind,
        issuer=record.issuer,
        not_before=record.not_before,
        not_after=record.not_after,
        renew_at=schedule.due_at(record) or 0.0,
        attempt_failed=record.reason is not None,
    )


def _healthy(view: View, task: Task) -> bool:
    wanted = task.desired_state == TaskState.RUNNING
    return wanted and running(task) and task.status.health in ("", "healthy") and view.is_ready(task.node_id)


def _mean_latency(traffic: Sequence[RouteTraffic]) -> float:
    requests = sum(each.requests for each in traffic)
    return sum(each.latency * each.requests for each in traffic) / requests if requests else 0.0


def _of_certificate(record: Certificate, now: float) -> Iterator[_Finding]:
    left, cause = record.not_after - now, record.reason
    if not record.chain:
        yield ("failed", cause) if cause else ("pending", reason(Code.CERTIFICATE_PENDING))
    elif left <= 0:
        yield "failed", reason(Code.CERTIFICATE_EXPIRED, cause, time=utc(record.not_after))
    elif left < min(EXPIRY_WARNING, (record.not_after - record.not_before) / 7):
        yield "warning", reason(Code.CERTIFICATE_EXPIRING, cause, time=utc(record.not_after))
    elif cause:
        yield "warning", reason(Code.RENEWAL_FAILED, cause)
    if record.chain and not cause and (record.issued_by != record.source or not record.renew_at):
        yield "pending", reason(Code.CERTIFICATE_PENDING)
