"""The status of each route: its certificate, its tasks, and the proxies that serve it. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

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
from pyswarm.validation.domains import HTTP_PORT, HTTPS_PORT

EXPIRY_WARNING = 21 * schedule.DAY
"""A certificate is expiring with this many seconds left, or with a seventh of its life if that is less. Renewal starts
earlier, so this means that it is failing, or that the certificate is the user's own."""
_WITHOUT_PROXY = ("0.1.", "0.2.")
"""The releases whose agents run no proxy."""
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


@dataclass(frozen=True, slots=True)
class _Proxy:
    """What one node's proxy serves."""

    routes: Collection[tuple[str, str]]
    certificates: Collection[str]
    problems: Sequence[Reason]

    def serves(self, route: Route, certified: bool) -> bool:
        port = str(HTTP_PORT if route.tls == "off" else HTTPS_PORT)
        held = any(
            each.code == Code.PROXY_PORT_HELD and each.argument("port") == port for each in self.problems
        )
        return (
            not held
            and (route.host, route.path) in self.routes
            and (not certified or route.host in self.certificates)
        )


class _Proxies:
    """The reports of the nodes that should serve domains, indexed once for all routes."""

    def __init__(self, view: View, reports: Mapping[str, ProxyReport]) -> None:
        nodes = [node for node in view.nodes() if view.is_ready(node.id) and serves_ingress(view, node)]
        self.traffic: dict[tuple[str, str], list[RouteTraffic]] = defaultdict(list)
        self._proxies: list[_Proxy] = []
        troubled: dict[Reason, list[str]] = defaultdict(list)
        for node in nodes:
            if node.description.engine_version.startswith(_WITHOUT_PROXY):
                continue
            report = reports.get(node.id, ProxyReport())
            for each in report.routes:
                self.traffic[each.host, each.path].append(replace(each, node=view.hostname(node.id)))
            for problem in report.problems:
                troubled[replace(problem, since=0.0)].append(view.hostname(node.id))
            routes = {(each.host, each.path) for each in report.routes}
            self._proxies.append(_Proxy(routes, set(report.certificates), report.problems))
        self._problems = [
            reason(Code.PROXY_PROBLEM, problem, nodes=", ".join(sorted(names)))
            for problem, names in troubled.items()
        ]

    def findings(self, route: Route, certified: bool) -> Iterator[_Finding]:
        lacking = [each for each in self._proxies if not each.serves(route, certified)]
        coming = not self._proxies or not all(each.problems for each in lacking)
        for problem in self._problems:
            yield "warning" if coming or len(lacking) < len(self._proxies) else "failed", problem
        if coming:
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
