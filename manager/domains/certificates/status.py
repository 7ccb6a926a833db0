"""Computes the status of each reverse proxy route (an entry of `x-pyswarm.domains`) from its certificate, its service's
tasks, and the reports of the nodes' proxies. Does no I/O."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.core.state import View
from manager.domains.certificates import schedule
from manager.domains.certificates.reconciler import due_at, is_paused
from manager.domains.certificates.served import covers_ui
from manager.domains.dns_records import status as dns_status
from manager.domains.routing import certificate_sources, dns_names, ui_domain
from manager.domains.routing.previews import served_route
from manager.domains.routing.reachability import Reach, Reachability
from manager.domains.routing.targets import chosen_port, proxy_nodes
from manager.networks.members import healthy, serves_ingress
from pyswarm.api import Domain, DomainState
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Certificate, DnsName, ProxyReport, Reason, RouteTraffic, Service
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.domains.syntax import HTTP_PORT, HTTPS_PORT, UI_SERVICE_ID
from pyswarm.rules.tasks import startup
from pyswarm.rules.tasks.closure import guarded_original
from pyswarm.rules.tasks.serving import find_outage
from pyswarm.specs import Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_error

EXPIRY_WARNING = 21 * schedule.DAY
"""A certificate gets a warning when it expires within this many seconds, or within a seventh of its lifetime if that is
shorter. Automatic renewal starts earlier, so the warning means either that renewal is failing, or that the certificate
comes from a secret and is not renewed automatically."""
_SEVERITY: tuple[DomainState, ...] = ("failed", "pending", "warning", "idle")
_WRONG_PORT = (Code.LISTENS_ON_OTHER_PORT, Code.LISTENS_ON_OTHER_ADDRESS, Code.NOT_SERVING_TLS)
_Finding = tuple[DomainState, Reason]


def domains(
    view: View, reports: Mapping[str, ProxyReport], now: float, may_view: Callable[[Service], bool]
) -> tuple[Domain, ...]:
    """Return the status of each route of the services that the caller `may_view`.

    `reports` has the latest report of each node's proxy."""
    proxies = _Proxies(view, reports)
    found = (
        _domain(view, service, route, proxies, now)
        for service, route in certificate_sources.routes(view)
        if may_view(service)
    )
    return tuple(sorted(found, key=lambda each: (each.host, each.path)))


def _affects(problem: Reason, route: Route) -> bool:
    """Return whether a proxy's problem concerns the route."""
    match problem.code:
        case Code.PROXY_PASSWORDS_INVALID:
            return problem.argument("secret") == route.basic_auth
        case Code.PROXY_CERTIFICATE_INVALID:
            return route.tls != "off" and problem.argument("host") == route.host
        case Code.PROXY_PORT_HELD:
            return route.tls != "off" or problem.argument("port") == str(HTTP_PORT)
        case _:
            return True


def _blocks(problem: Reason, route: Route) -> bool:
    """Return whether a problem that a proxy has reported stops it from serving this route: another process holds the
    route's port, or the route's passwords are invalid."""
    if problem.code == Code.PROXY_PORT_HELD:
        return problem.argument("port") == str(HTTP_PORT if route.tls == "off" else HTTPS_PORT)
    return problem.code == Code.PROXY_PASSWORDS_INVALID and _affects(problem, route)


@dataclass(frozen=True, slots=True)
class _Proxy:
    """The report of one node's proxy, indexed for look-ups."""

    routes: Collection[tuple[str, str, str]]
    """The service id, host and path of each route."""
    certificates: Collection[str]
    problems: Sequence[Reason]

    def serves(self, service: Service, route: Route, certificate: str) -> bool:
        return (
            (service.id, route.host, route.path) in self.routes
            and (not certificate or certificate in self.certificates)
            and not any(_blocks(problem, route) for problem in self.problems)
        )


class _Proxies:
    """The reports of the nodes that should serve domains, indexed once for all routes."""

    def __init__(self, view: View, reports: Mapping[str, ProxyReport]) -> None:
        self._view = view
        self.reports = reports
        self.reachability = Reachability(view, reports)
        self.previous_owners = {r.address: s for s in view.services_handing_over() for r in s.outgoing_routes}
        """The services that still serve the addresses that are moving."""
        self.traffic: dict[tuple[str, str], list[RouteTraffic]] = defaultdict(list)
        """Each node's counters, by host and path."""
        self._proxies: list[_Proxy] = []
        self._nodes_by_problem: dict[Reason, list[str]] = defaultdict(list)
        self._absent = [n.id for n in view.nodes() if serves_ingress(view, n) and not view.is_ready(n.id)]
        for node in proxy_nodes(view):
            name, report = view.hostname(node.id), reports.get(node.id, ProxyReport())
            for each in report.routes:
                self.traffic[each.host, each.path].append(replace(each, node=name))
            for problem in report.problems:
                self._nodes_by_problem[replace(problem, since=0.0)].append(name)
            routes = {(each.service_id, each.host, each.path) for each in report.routes}
            self._proxies.append(_Proxy(routes, set(report.certificates), report.problems))

    def findings(self, service: Service, route: Route, certificate: str) -> Iterator[_Finding]:
        if other := self._other_owner(service, route):
            yield "failed", reason(Code.ADDRESS_TAKEN, service=mention(other))
            return
        not_serving = [each for each in self._proxies if not each.serves(service, route, certificate)]
        stuck = [each for each in not_serving if any(_affects(problem, route) for problem in each.problems)]
        state = "failed" if stuck and len(stuck) == len(self._proxies) else "warning"
        for problem, names in self._nodes_by_problem.items():
            if _affects(problem, route):
                yield state, reason(Code.PROXY_PROBLEM, problem, nodes=", ".join(sorted(names)))
        if self._absent and (route.allow or route.basic_auth):  # `sign_in` sets `basic_auth` too
            nodes = ", ".join(sorted(map(self._view.hostname, self._absent)))
            yield "warning", reason(Code.GUARD_UNCONFIRMED, nodes=nodes)
        if not self._proxies or len(stuck) < len(not_serving):
            yield "pending", reason(Code.PROXY_PENDING)

    def _other_owner(self, service: Service, route: Route) -> Service | None:
        """Return another service that also declares this route's host and path, and to which the proxies send the
        route's requests; None if there is none. Such a clash arises when an automatic rollback restores a route that
        the other service has taken in the meantime."""
        for each in self.traffic.get((route.host, route.path), ()):
            other = self._view.get(Service, each.service_id) if each.service_id != service.id else None
            if (
                other
                and not other.pending_delete
                and route.address in (r.address for r in other.spec.domains)
            ):
                return other
        return None


def _domain(view: View, service: Service, route: Route, proxies: _Proxies, now: float) -> Domain:
    certified = certificate_sources.certified_name(view, service, route)
    record = view.get(Certificate, certified) if route.tls != "off" else None
    reach, own = proxies.reachability.of(service, route), view.tasks_of_service(service.id)
    # A healthy task from before the service's first domain is no target of the proxies.
    targets = (task for task in own if route.redirect or task.id in reach.tasks)
    tasks = sum(healthy(task) and view.is_ready(task.node_id) for task in targets)
    previous = proxies.previous_owners.get(route.address)
    findings = [
        *(_certificate_findings(view, record, now) if record is not None else ()),
        *proxies.findings(previous or service, route, certified if record and record.chain else ""),
        *_reach_findings(service, reach, previous),
    ]
    if outage := find_outage([task for task in own if task.id in reach.tasks], route.address):
        findings.append(("warning" if outage.argument("replicas") else "failed", outage))
    name = view.get(DnsName, dns_names.choose_record_name(view, service, route.host))
    if name is not None and (finding := dns_status.finding(view, name)):
        findings.insert(0, finding)
    serving = previous or service
    served = next((old for old in serving.outgoing_routes if old.address == route.address), route)
    admitted = served_route(view, serving, served).sign_in
    if guarded_original(serving.closure):
        admitted = admitted[:1]  # the role. Without a way to sign in it admits nobody, which is no fault
    elif admitted:
        findings += ui_domain.sign_in_findings(view)
    if service.id == UI_SERVICE_ID:
        tasks = len(ui_domain.targets(view))
        findings += ui_domain.findings(view, proxies.reports)
        findings += _shared_key_findings(view)
    if not tasks and not route.redirect:
        overdue = (task for task in own if startup.starting(task) and not startup.is_warming_up(task, now))
        errors = (task_error(task.status) for task in overdue if previous is None)
        wrong: list[_Finding] = [("failed", error) for error in errors if error and error.code in _WRONG_PORT]
        findings += wrong[:1] or [("idle", reason(Code.NO_HEALTHY_TASK, service=service.spec.name))]
    findings.sort(key=lambda each: _SEVERITY.index(each[0]))
    traffic = [t for t in proxies.traffic.get((route.host, route.path), ()) if t.service_id == service.id]
    domain = Domain(
        host=route.host,
        path=route.path,
        service_id=service.id,
        service=service.spec.name,
        stack=stack_of(service),
        state=findings[0][0] if findings else "ready",
        reasons=tuple(dict.fromkeys(why for _, why in findings)),
        tasks=tasks,
        probing=reach.incomplete,
        requests=sum(each.requests for each in traffic),
        errors=sum(each.errors for each in traffic),
        latency=_mean_latency(traffic),
        traffic=tuple(traffic),
        chosen_port=chosen_port(view, service, route),
        sign_in=admitted,
        is_redirect=bool(route.redirect),
        dns_zone=name.zone if name else "",
        dns_addresses=dns_status.published(view, name) if name else (),
    )
    if record is None:
        return domain
    return replace(
        domain,
        tls=record.source.kind,
        issuer=record.issuer,
        not_before=record.not_before,
        not_after=record.not_after,
        renew_at=due_at(record) or 0.0,
        attempt_failed=record.reason is not None,
    )


def _shared_key_findings(view: View) -> Iterator[_Finding]:
    if any(node.role != "manager" for node in proxy_nodes(view)):
        for record in view.all(Certificate):
            if covers_ui(view, record):
                yield "warning", reason(Code.UI_KEY_ON_WORKERS, host=record.id)


def _reach_findings(service: Service, reach: Reach, previous: Service | None) -> Iterator[_Finding]:
    for problem in reach.problems:
        yield "failed" if reach.cut_off and previous is None else "warning", problem
    if previous is not None:
        moving = reason(Code.DOMAIN_MOVING, previous=mention(previous), service=mention(service))
        yield "warning" if reach.problems else "pending", moving
    elif reach.untested:
        yield "pending", reason(Code.PROXY_PENDING)


def _mean_latency(traffic: Sequence[RouteTraffic]) -> float:
    requests = sum(each.requests for each in traffic)
    return sum(each.latency * each.requests for each in traffic) / requests if requests else 0.0


def _certificate_findings(view: View, record: Certificate, now: float) -> Iterator[_Finding]:
    left, cause, due = record.not_after - now, record.reason, due_at(record)
    if is_paused(view, record) and (record.order is not None or (due is not None and due <= now)):
        cause = reason(Code.CERTIFICATE_PAUSED)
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
