"""Computes a service's reverse proxy routes, and the tasks and ports that serve them. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from manager.routing.members import healthy, ingress_target
from manager.routing.previews import served_route
from manager.state import View
from pyswarm.objects import ProxyService, ProxyTarget, Secret, Service, Task
from pyswarm.rules import canary
from pyswarm.rules.exposure import MAX_NEW_ADDRESSES, add_guards, match_routes
from pyswarm.rules.route_ports import image_port, published_port, resolve_routes
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import Route

_CLOSED_PORT = 9
"""The discard port. A task refuses connections there, so the proxy tries another task, or answers 503."""
_Serving = tuple[ProxyTarget, tuple[Route, ...]]
"""A task, and the service's routes with the protocols that this task speaks."""


def proxy_service(view: View, service: Service, network_id: str) -> ProxyService:
    """Return the service's reverse proxy routes and healthy tasks. `network_id` is the id of the ingress network."""
    others = (other for other in view.services_handing_over() if other.id != service.id)
    incoming = {route.address for other in others for route in other.outgoing_routes}
    routes = tuple(route for route in service.routes if route.address not in incoming)
    standby = (
        target
        for route in service.spec.domains
        if route.address in incoming
        for target in route_targets(view, service, route, network_id)
    )
    routes, targets = _agree_on_protocols(routes, _targets(view, service, routes, network_id))
    routes = tuple(served_route(view, service, route) for route in routes)
    passwords = sorted({route.passwords for route in routes if route.passwords})
    return ProxyService(
        service_id=service.id,
        name=service.spec.name,
        routes=routes,
        standby=tuple(dict.fromkeys(standby)),
        targets=_weighted(view, service, targets),
        secrets=tuple(filter(None, (view.by_name(Secret, name) for name in passwords))),
        rolled_back=service.update_status is not None and service.update_status.state.startswith("rollback_"),
    )


def route_targets(view: View, service: Service, route: Route, network_id: str) -> list[ProxyTarget]:
    """Return the tasks that can serve the route, each with the route's `port`."""
    targets = () if route.redirect else _targets(view, service, [route], network_id)
    return [replace(target, port=target.port_for(0, route), route_ports=()) for target, _ in targets]


def _targets(view: View, service: Service, routes: Sequence[Route], network_id: str) -> list[_Serving]:
    return [
        _build_target(service, task, target.address, routes)
        for task in sorted(view.tasks_of_service(service.id), key=lambda task: task.id)
        if (target := ingress_target(view, task, network_id)) is not None
    ]


def _agree_on_protocols(
    routes: tuple[Route, ...], targets: Sequence[_Serving]
) -> tuple[tuple[Route, ...], list[ProxyTarget]]:
    """Return routes and targets that agree on the protocols, because a route has one for all its tasks.

    If an update changes it, the old tasks serve with their protocol until the first new one is ready."""
    served = [own for _, own in targets]
    chosen = routes if routes in served or not served else served[0]
    return chosen, [target for target, own in targets if own == chosen]


def _weighted(view: View, service: Service, targets: Sequence[ProxyTarget]) -> tuple[ProxyTarget, ...]:
    """Return the targets with the weights that give a canary its share of the requests (traffic splitting)."""
    settings = canary.current(service)
    if settings is None:
        return tuple(targets)
    new = {task.id for task in canary.versions(service, view.tasks_of_service(service.id))[0]}
    count = sum(target.task_id in new for target in targets)
    if not 0 < count < len(targets):
        return tuple(targets)
    new_weight, old_weight = canary.weights(settings.weight, count, len(targets) - count)
    return tuple(
        replace(target, weight=new_weight if target.task_id in new else old_weight) for target in targets
    )


def _build_target(service: Service, task: Task, address: str, routes: Sequence[Route]) -> _Serving:
    """Return how the proxies reach the task. An outdated one keeps the ports and protocols of its own routes."""
    target = ProxyTarget(
        task_id=task.id, address=address, port=published_port(service.spec) or image_port(task)
    )
    if up_to_date(service, task):
        return target, tuple(routes)
    recorded = task.routes or _infer_routes(service, task)
    own = {route.address: replace(route, port=route.port or image_port(task)) for route in recorded}
    current = {r.address: replace(r, port=r.port or target.port) for r in service.routes if not r.redirect}
    served = [r if r.redirect else _find_own_route(current[r.address], own, current) for r in routes]
    ports = tuple(route.port or target.port for route in served)
    if ports != tuple(route.port or target.port for route in routes):
        target = replace(target, route_ports=ports)
    return target, tuple(replace(new, protocol=old.protocol) for new, old in zip(routes, served, strict=True))


def _infer_routes(service: Service, task: Task) -> Iterator[Route]:
    """Yield routes for a task that has none: it predates the first domain, or became outdated under 0.6.0."""
    for route in resolve_routes(service.previous_spec or service.spec) or resolve_routes(service.spec):
        port = task.route_ports[0] if len(task.route_ports) == 1 else route.port
        plain = "http" if route.protocol == "https" else route.protocol
        yield replace(route, port=port, protocol="https" if port in task.tls_ports else plain)


def _find_own_route(route: Route, own: Mapping[str, Route], current: Mapping[str, Route]) -> Route:
    """Return the one of a task's `own` routes that `route` clearly continues. The keys are addresses."""
    candidates = next(filter(None, _list_predecessors(route, own, current)), list[Route]())
    safe = [old for old in candidates if not _passes_guard(route, old, current)]
    if safe and len({old.port for old in candidates}) == 1:
        return safe[0]
    # On this task, the route's port may belong to another server.
    return replace(route, port=_CLOSED_PORT) if any(old.port == route.port for old in own.values()) else route


def _list_predecessors(
    route: Route, own: Mapping[str, Route], current: Mapping[str, Route]
) -> Iterator[list[Route]]:
    """Yield groups of `own` routes that `route` may continue, with the strongest evidence first."""
    yield [own[route.address]] if route.address in own else []
    if len(current.keys() - own.keys()) > MAX_NEW_ADDRESSES:
        return
    alike = [old for old in own.values() if current.get(old.address, route).protocol == route.protocol]
    yield [old for old in alike if old.address in current and current[old.address].port == route.port]
    if {old.port for old in own.values()} <= {new.port for new in current.values()}:
        yield [old for old in alike if old.port == route.port and add_guards(route, old) == route]
    wider = match_routes(own.values(), route.host, f"{route.path}/")
    yield [old for old in wider if old in alike and not (old.strip_prefix or route.strip_prefix)]
    if all(
        new.port == route.port
        for new in current.values()
        if new.address not in own and new.path == route.path
    ):
        yield [old for old in alike if old.address not in current and old.path == route.path]


def _passes_guard(route: Route, old: Route, current: Mapping[str, Route]) -> bool:
    """Return whether `route`'s visitors would reach a port that neither version of the service opens to them."""
    guards = (old.allow, route.allow), (old.basic_auth, route.basic_auth), (old.sign_in, route.sign_in)
    # An edited guard replaces the old one, unless the old port now belongs to another route.
    edited = old.address == route.address and all(new.port != old.port for new in current.values())
    return old.port != route.port and any(was and was != now and not (edited and now) for was, now in guards)


def chosen_port(view: View, service: Service, route: Route) -> int:
    """Return the container port that the cluster has chosen for a route without one, or 0."""
    if route.port or route.redirect:
        return 0
    serving = filter(healthy, view.tasks_of_service(service.id))
    newest = max(serving, key=lambda task: task.meta.created_at, default=None)
    return published_port(service.spec) or (image_port(newest) if newest else 0)
