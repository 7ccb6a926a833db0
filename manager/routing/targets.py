"""Computes a service's reverse proxy routes, and the tasks and ports that serve them. Does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from manager.routing.members import ingress_target
from manager.routing.previews import served_route
from manager.state import View
from pyswarm.objects import (
    ProxyService,
    ProxyTarget,
    Secret,
    Service,
    Task,
)
from pyswarm.rules import canary
from pyswarm.rules.route_ports import image_port, of_task, published_port, tls_of_task
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import Route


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
    routes, targets = _agree_on_tls(view, routes, _targets(view, service, routes, network_id))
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
    return [replace(target, port=target.port_for(0, route), route_ports=()) for target in targets]


def _targets(view: View, service: Service, routes: Sequence[Route], network_id: str) -> list[ProxyTarget]:
    previous = _previous_ports(service, routes)
    targets = (
        _on_own_port(service, task, _target(service, task, target.address, previous), routes)
        for task in view.tasks_of_service(service.id)
        if (target := ingress_target(view, task, network_id)) is not None
    )
    return sorted(targets, key=lambda target: target.task_id)


def _agree_on_tls(
    view: View, routes: tuple[Route, ...], targets: Sequence[ProxyTarget]
) -> tuple[tuple[Route, ...], list[ProxyTarget]]:
    """Return routes and targets that agree on the use of TLS, because a route has one protocol for all its tasks.

    If an update changes it, the old tasks serve with their protocol until the first new one is ready."""
    served = [_served_routes(view.get(Task, target.task_id), target, routes) for target in targets]
    chosen = routes if routes in served or not served else served[0]
    return chosen, [target for target, own in zip(targets, served, strict=True) if own == chosen]


def _served_routes(task: Task | None, target: ProxyTarget, routes: tuple[Route, ...]) -> tuple[Route, ...]:
    """Return the routes with the protocols that the task was started for."""
    if task is None:
        return routes
    ports = [(route, target.port_for(position, route)) for position, route in enumerate(routes)]
    wanted = {port for route, port in ports if route.protocol == "https" and not route.redirect}
    changed = (wanted ^ tls_of_task(task)) & of_task(task) if task.route_ports else wanted
    return tuple(
        replace(route, protocol="http" if port in wanted else "https")
        if port in changed and not route.redirect
        else route
        for route, port in ports
    )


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


class _Ports(NamedTuple):
    """The container ports to which the reverse proxy may send requests, according to one version of a service's spec.

    `published` is the container side of the first published TCP port. `route_ports` has one port for each of the
    service's proxy routes. 0 means that no port is specified."""

    published: int
    route_ports: tuple[int, ...]


def _previous_ports(service: Service, routes: Sequence[Route]) -> _Ports | None:
    """Return the container ports from the service's previous spec, with one entry for each of the `routes`.

    Returns None if the previous spec had no routes, or the ports are unchanged."""
    spec, previous = service.spec, service.previous_spec
    if previous is None or not previous.domains:
        return None
    ports = tuple(_find_predecessor(route, previous.domains, spec.domains).port for route in routes)
    old = _Ports(published_port(previous), ports)
    return None if old == (published_port(spec), tuple(route.port for route in routes)) else old


def _find_predecessor(route: Route, previous: Sequence[Route], current: Sequence[Route]) -> Route:
    """Return the previous route on whose port the old tasks serve `route`, or else `route` itself."""
    same = [old for old in previous if old.address == route.address]
    if same or any(old.port == route.port and not old.redirect for old in previous):
        return next(iter(same), route)
    ports = {new.address: new.port for new in current}
    for old in sorted(previous, key=lambda old: (old.host != route.host, -len(old.path))):
        moved = ports.get(old.address) == route.port
        renamed = old.address not in ports and old.path == route.path
        split = route.address.startswith(f"{old.address}/") and not (old.strip_prefix or route.strip_prefix)
        # A guarded port must not become reachable past its guard.
        guards = (old.allow, route.allow), (old.basic_auth, route.basic_auth), (old.sign_in, route.sign_in)
        if (moved or renamed or split) and not old.redirect and all(was == now for was, now in guards if was):
            return old
    return route


def _target(service: Service, task: Task, address: str, previous: _Ports | None) -> ProxyTarget:
    """Return the address and ports at which the proxies reach the task. During a rolling update, a task that has not
    been replaced yet still listens on the ports of the previous spec (`previous`)."""
    ports = _Ports(published_port(service.spec), ())
    if previous is not None and not up_to_date(service, task):
        ports = previous
    default = ports.published or image_port(task)
    return ProxyTarget(task_id=task.id, address=address, port=default, route_ports=ports.route_ports)


def _on_own_port(service: Service, task: Task, target: ProxyTarget, routes: Sequence[Route]) -> ProxyTarget:
    """Correct the target if the task was started with one port in place of another. After a rollback, no spec has the
    ports of the tasks that are being undone."""
    if service.previous_spec is not None:
        return target
    used = {route.port or target.port for route in service.routes if not route.redirect}
    missing, spare = used - of_task(task), of_task(task) - used
    if len(missing) != 1 or len(spare) != 1:
        return target
    ports = (route.port or target.port for route in routes)
    return replace(target, route_ports=tuple(min(spare) if port in missing else port for port in ports))
