"""Finds the domains that a change leads to a port which the service's program does not open."""

from __future__ import annotations

from collections.abc import Iterator

from manager.changes.risks.staged import Staged
from pyswarm.objects import Reason, Service
from pyswarm.rules.readiness import describe_ports, find_open_ports
from pyswarm.rules.route_ports import image_port, resolve_routes
from pyswarm.status.risks import RiskCode, new_risk


def find_closed_ports(staged: Staged) -> Iterator[Reason]:
    for before, after in staged.updated(Service):
        if after.pending_delete or staged.awaits_build(after.spec):
            continue
        earlier = {(route.address, route.port) for route in resolve_routes(before.spec)}
        changed = [
            route for route in resolve_routes(after.spec) if (route.address, route.port) not in earlier
        ]
        if (
            not changed
            or (seen := find_open_ports(after.spec, staged.view.tasks_of_service(after.id))) is None
        ):
            continue
        for route in changed:
            port, name = route.port or image_port(seen.task), after.spec.name
            if port in seen.ports:
                continue
            if seen.ports:
                problem = f"listens on {describe_ports(seen.ports)}. Set the domain's `port` accordingly"
            else:
                problem = f"listens on no port that the proxy can reach. Make it listen on 0.0.0.0:{port}"
            text = (
                f"{route.address} would fail, because it leads to port {port}, but service {name} {problem}"
            )
            yield new_risk(
                RiskCode.DOMAIN_PORT_CLOSED, text, service=name, domain=route.address, port=str(port)
            )
