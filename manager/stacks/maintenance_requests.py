"""The Control service's method that turns a stack's maintenance page on and off, and reads it back from the proxies."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from manager.auth.permissions import Permissions
from manager.auth.rbac import Access
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.networks.members import serves_ingress
from manager.stacks.maintenance import Stop, find_page, find_stop
from pyswarm.api import MaintenanceRequest, MaintenanceResponse
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.objects import Maintenance, ProxyReport, Service
from pyswarm.rules.domains import maintenance_page
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class MaintenanceService:
    controller: Controller
    permissions: Permissions
    reports: Mapping[str, ProxyReport]

    async def maintenance(self, request: MaintenanceRequest, peer: Peer) -> MaintenanceResponse:
        def write(tx: Transaction) -> None:
            _switch(
                tx, _find_members(tx.view, self.permissions.access(tx.view, peer), request.stack), request
            )

        def read(view: View) -> MaintenanceResponse:
            members = _find_members(view, self.permissions.access(view, peer), request.stack)
            return _read_back(view, members, self.reports)

        if request.action != "check":
            await self.controller.submit(self.permissions.authorized(peer, write))
        return await self.controller.read_latest(read)


def _find_members(view: View, access: Access, stack: str) -> list[Service]:
    members = view.stack(stack).members(Service) if stack else []
    members = [service for service in members if not service.pending_delete and access.sees(service)]
    if not members:
        raise NoSuchObject("stack", stack)
    access.authorize_owner(members[0])
    return members


def _switch(tx: Transaction, members: Sequence[Service], request: MaintenanceRequest) -> None:
    """Mark all members, because a deploy may give any of them a domain."""
    wanted = None
    if request.action == "on":
        shown = next((each.maintenance.message for each in members if each.maintenance), "")
        message = shown if request.message is None else request.message
        if problem := maintenance_page.find_message_problem(message):
            raise Invalid(problem)
        if not any(service.routes for service in members):
            raise Invalid(
                f"stack {request.stack} has no domain, and only the proxy can show a maintenance page: "
                "see `x-pyswarm.domains`"
            )
        since = min((each.maintenance.since for each in members if each.maintenance), default=tx.now)
        wanted = Maintenance(since=since, message=message)
    for service in members:
        if service.maintenance != wanted:
            tx.put(replace(service, maintenance=wanted))


def _read_back(
    view: View, members: Sequence[Service], reports: Mapping[str, ProxyReport]
) -> MaintenanceResponse:
    sites = [service for service in members if service.routes]
    stops: dict[str, Stop | None] = {service.id: find_stop(view, service) for service in members}
    pages = {site.id: find_page(view, site, lambda service: stops.get(service.id)) for site in sites}
    digests = {id: maintenance_page.digest(page.html) for id, page in pages.items() if page}
    nodes = [node for node in view.nodes() if sites and serves_ingress(view, node)]
    absent = [node for node in nodes if not view.is_ready(node.id)]
    asked = [node for node in nodes if node not in absent]
    confirmed = [node for node in asked if _confirms(reports.get(node.id, ProxyReport()), sites, digests)]
    return MaintenanceResponse(
        is_on=any(service.maintenance for service in members),
        is_shown=bool(digests),
        confirmed=tuple(sorted(node.hostname_or_id for node in confirmed)),
        pending=tuple(sorted(node.hostname_or_id for node in asked if node not in confirmed)),
        absent=tuple(sorted(node.hostname_or_id for node in absent)),
    )


def _confirms(report: ProxyReport, sites: Sequence[Service], digests: Mapping[str, str]) -> bool:
    """Return whether a proxy serves these sites, with exactly these pages."""
    served = {route.service_id for route in report.routes}
    return all(
        site.id in served and report.maintenance.get(site.id) == digests.get(site.id) for site in sites
    )
