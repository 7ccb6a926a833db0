"""Describes the web UI's domain (`swarm update --ui-domain`) as a service whose targets are the managers, so that it
gets its certificate, route and status like any other domain. Does no I/O."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from manager.core.state import View
from manager.domains.routing.targets import proxy_nodes
from pyswarm.api import DomainState
from pyswarm.objects import (
    Certificate,
    Gate,
    Node,
    ProxyReport,
    ProxyService,
    ProxyTable,
    ProxyTarget,
    Reason,
    Service,
    User,
    Visitor,
)
from pyswarm.rules.domains.sign_in import session_id
from pyswarm.rules.domains.syntax import UI_LINK_PORT, UI_SERVICE_ID, UI_SERVICE_NAME
from pyswarm.rules.networks.node_addresses import manager_host
from pyswarm.specs import Route, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_TIMEOUT = 300.0
"""Seconds for which the web UI may be silent, as during a deploy that resolves many images."""


def service(view: View) -> Service | None:
    """Return the service that stands for the web UI, which is never stored, or None if the UI has no domain."""
    if not (host := view.settings.ui_domain):
        return None
    # Sticky, because each manager that a browser reaches starts to keep a copy of the cluster's state.
    route = Route(host=host, sticky=True, timeout=_TIMEOUT)
    return Service(id=UI_SERVICE_ID, spec=ServiceSpec(name=UI_SERVICE_NAME, domains=(route,)))


def is_key_withheld(view: View) -> bool:
    """Return whether workers pass the domain's TLS on to the managers, instead of having its key."""
    record = view.get(Certificate, view.settings.ui_domain or "")
    return record is not None and record.source.managers_only


def targets(view: View) -> tuple[ProxyTarget, ...]:
    """Return the live managers. A target's `task_id` is its node's id."""
    return tuple(
        ProxyTarget(task_id=node.id, address=node.status.addr, port=UI_LINK_PORT)
        for node in sorted(view.nodes(), key=lambda node: node.id)
        if node.role == "manager" and node.status.addr and _is_live(view, node)
    )


def _is_live(view: View, node: Node) -> bool:
    """Prefer Raft's verdict to the agent's: a manager serves the UI even while its agent is down."""
    reachability = node.manager_status.reachability if node.manager_status else "unknown"
    return view.is_ready(node.id) if reachability == "unknown" else reachability == "reachable"


def proxy_service(view: View, *, gated: bool = False) -> ProxyService | None:
    """Return the web UI's entry in the proxies' table. `gated` says whether any route has `sign_in`."""
    ui = service(view)
    if ui is None or view.cluster is None or view.cluster.ui_link is None:
        return None
    return ProxyService(
        service_id=ui.id,
        name=ui.spec.name,
        routes=ui.spec.domains,
        targets=targets(view),
        link=replace(view.cluster.ui_link, manager=b""),
        gate=Gate(visitors=tuple(_visitors(view.cluster.users))) if gated else None,
        passthrough=is_key_withheld(view),
    )


def _visitors(users: Iterable[User]) -> Iterator[Visitor]:
    for user in users:
        for session in user.sessions:
            visitor = Visitor(session_id=session_id(session.digest), limit=session.limit, name=user.name)
            yield replace(visitor, email=user.sso.email, groups=user.sso.groups) if user.sso else visitor


def for_node(view: View, table: ProxyTable, node_id: str) -> ProxyTable:
    """Return the table for one node: with the addresses at which it reaches the managers, and for a worker without the
    web UI's certificate."""
    node = view.node(node_id)
    is_manager = node is not None and node.role == "manager"

    def reachable(target: ProxyTarget) -> ProxyTarget:
        manager = view.node(target.task_id)
        return replace(target, address=manager_host(node, manager)) if node and manager else target

    def adapted(ui: ProxyService) -> ProxyService:
        return replace(
            ui, targets=tuple(map(reachable, ui.targets)), passthrough=ui.passthrough and not is_manager
        )

    withheld = tuple(each.id for each in table.certificates if each.managers_only and not is_manager)
    return replace(
        table,
        services=tuple(adapted(entry) if entry.link else entry for entry in table.services),
        certificates=tuple(each for each in table.certificates if each.id not in withheld),
        removed_certificates=(*table.removed_certificates, *withheld),
    )


def findings(view: View, reports: Mapping[str, ProxyReport]) -> Iterator[tuple[DomainState, Reason]]:
    """Yield what keeps the nodes' proxies from reaching the managers."""
    nodes, managers = proxy_nodes(view), [target.task_id for target in targets(view)]
    reached = {
        (node.id, probe.task_id): probe.outcome == "reached"
        for node in nodes
        for probe in reports.get(node.id, ProxyReport()).probes
        if probe.service_id == UI_SERVICE_ID
    }
    probing = {node.id for node in nodes if reports.get(node.id, ProxyReport()).probing}
    if managers and probing - {node_id for node_id, _ in reached}:
        yield "pending", reason(Code.PROXY_PENDING)
    state = "warning" if any(reached.values()) else "failed"
    for manager in managers:
        if failing := sorted(
            view.hostname(node.id) for node in nodes if not reached.get((node.id, manager), True)
        ):
            names = {"nodes": ", ".join(failing), "node": view.hostname(manager)}
            yield state, reason(Code.UI_UNREACHABLE, None, port=UI_LINK_PORT, **names)


def sign_in_findings(view: View) -> Iterator[tuple[DomainState, Reason]]:
    """Yield what makes the proxies refuse all visitors of a route with `sign_in`."""
    if not view.settings.ui_domain:
        yield "failed", reason(Code.SIGN_IN_NEEDS_UI)
