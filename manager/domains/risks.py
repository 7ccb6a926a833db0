"""Finds the changes that lock visitors out. `openings` finds those that let strangers in."""

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.domains.routing.previews import read_routed_specs
from pyswarm.objects import Cluster, Reason, Service
from pyswarm.rules.domains.sign_in import CALLBACK_PATH
from pyswarm.rules.tasks.readiness import OpenPorts, describe_ports, find_open_ports, list_retargeted_ports
from pyswarm.rules.tasks.route_ports import image_port, resolve_routes
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import RiskCode, new_risk


def find_closed_ports(staged: Staged) -> Iterator[Reason]:
    """Find the domains and published ports that lead to a port which the service's program does not open."""
    for before, after in staged.updated(Service):
        old, new = before.spec, after.spec
        is_unchanged = (old.domains, old.endpoint) == (new.domains, new.endpoint)
        if is_unchanged or after.pending_delete or staged.awaits_build(new):
            continue
        if (seen := find_open_ports(new, staged.view.tasks_of_service(after.id))) is None:
            continue
        for entrance, port, setting in _list_changed_entrances(old, new, seen):
            if port in seen.ports:
                continue
            if seen.ports:
                problem = f"listens on {describe_ports(seen.ports)}. Set {setting} accordingly"
            else:
                problem = f"listens on no port that the proxy can reach. Make it listen on 0.0.0.0:{port}"
            text = f"{entrance} would fail, because it leads to port {port}, but service {new.name} {problem}"
            yield new_risk(RiskCode.PORT_CLOSED, text, service=new.name, entrance=entrance, port=str(port))


def _list_changed_entrances(
    old: ServiceSpec, new: ServiceSpec, seen: OpenPorts
) -> Iterator[tuple[str, int, str]]:
    """Yield the name, the container port and the setting of each domain or published port that must be open."""
    earlier = {(route.address, route.port) for route in resolve_routes(old)}
    for route in resolve_routes(new):
        if (route.address, route.port) not in earlier:
            yield route.address, route.port or image_port(seen.task), "the domain's `port`"
    for port in list_retargeted_ports(old.endpoint, new.endpoint):
        # A published port that is new, or was closed already, takes nothing down.
        if port.old_target in seen.ports:
            yield f"published port {port.published}", port.new_target, "the container's port in `ports`"


def find_broken_sign_ins(staged: Staged) -> Iterator[Reason]:
    """Find what breaks when the web UI, through which visitors sign in, gets another domain or none."""
    for before, after in staged.updated(Cluster):
        host = after.spec.ui_domain or ""
        if not before.spec.ui_domain or before.spec.ui_domain == host:
            continue
        routes = (route for spec in read_routed_specs(staged.view).values() for route in spec.domains)
        if private := ", ".join(sorted({route.address for route in routes if route.sign_in})):
            effect = "everyone must sign in again at" if host else "nobody will be able to open"
            yield new_risk(RiskCode.SIGN_INS_END, f"{effect} {private}", host=host, addresses=private)
        if after.spec.sso:
            remedy = (
                f"you register https://{host}{CALLBACK_PATH} there"
                if host
                else "the web UI has a domain again"
            )
            text = f"nobody can sign in through the provider until {remedy}"
            yield new_risk(RiskCode.PROVIDER_CALLBACK_CHANGES, text, host=host)
