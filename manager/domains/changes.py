"""Checks a service's domains against those of the other services."""

from collections.abc import Iterable, Mapping

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.domains.syntax import HTTP_PORT, HTTPS_PORT, new_host_proxy_ports, published_proxy_ports
from pyswarm.specs import ServiceSpec
from pyswarm.status import wording
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason


def check_domains(tx: Transaction, service: Service, leftovers: Mapping[str, str]) -> None:
    """Raise Conflict if the service's domains cannot be served, or its ports are in the way of domains. The cases are:

    - another service already uses the same host and path, or the web UI uses the host;
    - a service publishes port 80 or 443, which the reverse proxies need as soon as any service has a domain;
    - a domain gets `sign_in` while the web UI has no domain, or although it serves the OpenID Connect provider.

    A stored service may already publish those ports in host mode beside domains. It can still be changed, so a port
    in host mode conflicts only if the request adds it, or gives a service its first domain.

    Call it after all of a request's changes are staged, so that a domain can move between services."""
    view, spec = tx.view, service.spec
    if not spec.domains and not _proxy_port(spec):
        return
    before = _spec_before(tx, service)
    own_port = _proxy_port(spec, "ingress") or min(new_host_proxy_ports(before, spec), default=0)
    had_domains = before is not None and bool(before.domains)
    newly_private = _private(spec) - _private(before)
    if view.settings.ui_domain:
        _check_ui_domain(view.settings.ui_domain, spec, own_port)
    elif newly_private:
        problem = reason(Code.SIGN_IN_NEEDS_UI)
        raise Conflict(f"service {spec.name}: {problem}. {wording.advice(problem)}")
    _check_provider(view, spec, newly_private)
    for address in (route.address for route in spec.domains):
        for other in _staying(view.services_at_address(address)):
            if other.id != service.id:
                way = (
                    mention(other, _how_to_move(spec, other.spec))
                    if tx.sees(other)
                    else "ask an administrator"
                )
                advice = leftovers.get(other.id) or phrase("use another host or path, or {}", way)
                raise Conflict(
                    phrase(
                        "service {}: domain {} is already used by service {}: {}",
                        spec.name,
                        address,
                        mention(other),
                        advice,
                    )
                )
    publishers = (
        view.services_with_port(HTTP_PORT) + view.services_with_port(HTTPS_PORT) if spec.domains else []
    )
    for other in _staying(publishers + (view.services_with_domains() if own_port else [])):
        other_port = _proxy_port(other.spec, "ingress" if had_domains else "")
        for routed, published, port in ((service, other, other_port), (other, service, own_port)):
            if routed.spec.domains and port:
                host = mention(routed, routed.spec.domains[0].host)
                advice = phrase("give {} a domain instead", mention(published))
                if published.spec.domains and tx.sees(published):
                    advice = "remove that entry from its `ports`, because a domain needs none"
                advice = leftovers.get(other.id) or phrase("publish another port, or {}", advice)
                raise Conflict(
                    phrase(
                        "service {} publishes port {}, which every node's proxy needs for the domain {} of "
                        "service {}: {}",
                        mention(published),
                        port,
                        host,
                        mention(routed),
                        advice,
                    )
                )


def _private(spec: ServiceSpec | None) -> set[str]:
    return {route.address for route in (spec.domains if spec else ()) if route.sign_in}


def _check_provider(view: View, spec: ServiceSpec, addresses: Iterable[str]) -> None:
    issuer = view.settings.sso.provider.issuer.partition("://")[2] if view.settings.sso else ""
    for address in addresses:
        if f"{issuer}/".startswith(f"{address}/"):
            raise Conflict(
                t"service {spec.name}: {address} serves the provider of `pyswarm user sso`, so with `sign_in` "
                t"nobody could sign in through it: remove `sign_in`"
            )


def _spec_before(tx: Transaction, service: Service) -> ServiceSpec | None:
    """Return the service's spec from before the transaction, or None if the transaction created it."""
    before = tx.original(service)
    return before.spec if isinstance(before, Service) else None


def _how_to_move(spec: ServiceSpec, owner: ServiceSpec) -> str:
    if recorded_stack(spec) and recorded_stack(spec) == recorded_stack(owner):
        return "remove it there in the same deploy"
    return f"move it with the domain's option `take_from: {owner.name}`"


def check_ui_domain(host: str, spec: ServiceSpec) -> None:
    """Raise Conflict if the service is in the way of the web UI at `host`. Any path there would get its cookies."""
    _check_ui_domain(host, spec, _proxy_port(spec))


def _check_ui_domain(host: str, spec: ServiceSpec, port: int) -> None:
    if any(route.host == host for route in spec.domains):
        raise Conflict(
            f"service {spec.name} and the web UI cannot share {host}: give one of them another host"
        )
    if port:
        raise Conflict(
            f"service {spec.name} publishes port {port}, which every node's proxy needs for the web UI at {host}: "
            f"publish another port, or give {spec.name} a domain instead"
        )


def _staying(services: Iterable[Service]) -> Iterable[Service]:
    return {service.id: service for service in services if not service.pending_delete}.values()


def _proxy_port(spec: ServiceSpec, mode: str = "") -> int:
    return min(published_proxy_ports(spec, mode), default=0)
