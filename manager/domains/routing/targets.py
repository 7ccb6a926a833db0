"""Computes a service's reverse proxy routes, and the nodes, tasks and ports that serve them. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from manager.core.state import View
from manager.domains.routing.outdated_tasks import OutdatedTask
from manager.domains.routing.previews import served_route
from manager.networks.members import healthy, ingress_target, serves_ingress
from pyswarm.objects import Node, ProxyService, ProxyTarget, Secret, Service
from pyswarm.rules.services import canary
from pyswarm.rules.tasks.route_ports import image_port, published_port
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import Route


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A healthy task that may get requests."""

    target: ProxyTarget
    routes: tuple[Route, ...]
    """The service's routes, with the protocols that this task speaks."""
    outdated: OutdatedTask | None = None


def proxy_service(view: View, service: Service, network_id: str) -> ProxyService:
    """Return the service's reverse proxy routes and healthy tasks. `network_id` is the id of the ingress network."""
    # An address that is moving here stays with its old service until the proxies have probed these tasks.
    held = _find_held_addresses(view, service)
    incoming = [route for route in service.spec.domains if route.address in held]
    standby = [target for route in incoming for target in route_targets(view, service, route, network_id)]

    wanted = tuple(route for route in service.routes if route.address not in held)
    candidates = _list_candidates(view, service, wanted, network_id)
    spoken = _choose_protocols(wanted, candidates)
    serving = [candidate for candidate in candidates if candidate.routes == spoken]
    routes, targets = _cover_unserved(spoken, serving)

    guarded = tuple(served_route(view, service, route) for route in routes)
    passwords = sorted({route.passwords for route in guarded if route.passwords})
    return ProxyService(
        service_id=service.id,
        name=service.spec.name,
        routes=guarded,
        standby=tuple(dict.fromkeys(standby)),
        targets=_weigh_canary(view, service, targets),
        secrets=tuple(filter(None, (view.by_name(Secret, name) for name in passwords))),
        rolled_back=service.update_status is not None and service.update_status.state.startswith("rollback_"),
    )


def route_targets(view: View, service: Service, route: Route, network_id: str) -> list[ProxyTarget]:
    """Return the tasks that can serve the route, each with the route's `port`."""
    if route.redirect:
        return []
    targets = [candidate.target for candidate in _list_candidates(view, service, (route,), network_id)]
    return [
        replace(target, port=target.port_for(0, route), route_ports=())
        for target in targets
        if target.serves(0)
    ]


def _find_held_addresses(view: View, service: Service) -> set[str]:
    """Return the addresses that other services still serve while they hand them over."""
    others = (other for other in view.services_handing_over() if other.id != service.id)
    return {route.address for other in others for route in other.outgoing_routes}


def _list_candidates(
    view: View, service: Service, routes: tuple[Route, ...], network_id: str
) -> list[_Candidate]:
    candidates: list[_Candidate] = []
    for task in sorted(view.tasks_of_service(service.id), key=lambda task: task.id):
        member = ingress_target(view, task, network_id)
        if member is None:
            continue
        default_port = published_port(service.spec) or image_port(task)
        target = ProxyTarget(task_id=task.id, address=member.address, port=default_port)
        if up_to_date(service, task):
            candidates.append(_Candidate(target, routes))
        else:
            candidates.append(_fit_outdated(OutdatedTask.of(service, task), target, routes))
    return candidates


def _fit_outdated(task: OutdatedTask, target: ProxyTarget, routes: Sequence[Route]) -> _Candidate:
    """Return the task with its own ports and protocols, and closed to the routes that it must not serve."""
    ports: list[int] = []
    spoken: list[Route] = []
    closed: list[int] = []
    for position, route in enumerate(routes):
        chosen = route if route.redirect else task.choose_route(route.address)
        if chosen is None:
            closed.append(position)
            chosen = task.current[route.address]  # keeps the other routes at their positions
        ports.append(chosen.port or target.port)
        spoken.append(replace(route, protocol=chosen.protocol))
    if ports != [route.port or target.port for route in routes]:
        target = replace(target, route_ports=tuple(ports))
    return _Candidate(replace(target, closed_routes=tuple(closed), outdated=True), tuple(spoken), task)


def _choose_protocols(wanted: tuple[Route, ...], candidates: Sequence[_Candidate]) -> tuple[Route, ...]:
    """Return the routes with the protocols to use now. A route has one protocol for all its tasks."""
    if not candidates or any(candidate.routes == wanted for candidate in candidates):
        return wanted
    # An update changes a protocol. The old tasks serve with theirs until the first new one is ready.
    return candidates[0].routes


def _cover_unserved(
    routes: Sequence[Route], candidates: Sequence[_Candidate]
) -> tuple[list[Route], list[ProxyTarget]]:
    """Return the routes and targets, with a stand-in for each route that is closed to all tasks.

    Such a route would answer 503 until an update's first new task is ready."""
    if not candidates:
        return list(routes), []  # the service is down, so the proxies hold its requests
    unserved = {
        route.address: route
        for position, route in enumerate(routes)
        if not any(candidate.target.serves(position) for candidate in candidates)
    }
    stand_ins: dict[str, Route] = {}
    targets: list[ProxyTarget] = []
    for candidate in candidates:
        ports: dict[str, int] = {}
        if unserved and candidate.outdated:
            for offered in candidate.outdated.find_stand_ins(unserved.values()):
                chosen = stand_ins.setdefault(offered.address, offered)
                if offered == chosen:  # a task of another release may need other guards
                    ports[offered.address] = offered.port
        targets.append(_open_routes(candidate.target, routes, ports))

    for address in unserved.keys() - stand_ins.keys():
        # Leaving the route out would pass its requests to a wider one, without its guards.
        stand_ins[address] = replace(unserved[address], allow=(), allows_nobody=True)
    return [stand_ins.get(route.address, route) for route in routes], targets


def _open_routes(target: ProxyTarget, routes: Sequence[Route], ports: Mapping[str, int]) -> ProxyTarget:
    """Return the target as one that also serves the addresses in `ports`, on those ports."""
    if not ports:
        return target
    route_ports = (
        ports.get(route.address, target.port_for(position, route)) for position, route in enumerate(routes)
    )
    closed = (position for position in target.closed_routes if routes[position].address not in ports)
    return replace(target, route_ports=tuple(route_ports), closed_routes=tuple(closed))


def _weigh_canary(view: View, service: Service, targets: Sequence[ProxyTarget]) -> tuple[ProxyTarget, ...]:
    """Return the targets with the weights that give a canary its share of the requests (traffic splitting)."""
    settings = canary.current(service)
    if settings is None:
        return tuple(targets)
    new_tasks, _ = canary.versions(service, view.tasks_of_service(service.id))
    new_ids = {task.id for task in new_tasks}
    new_count = sum(target.task_id in new_ids for target in targets)
    old_count = len(targets) - new_count
    if not new_count or not old_count:
        return tuple(targets)  # the only version that is ready gets all requests
    new_weight, old_weight = canary.weights(settings.weight, new_count, old_count)
    return tuple(
        replace(target, weight=new_weight if target.task_id in new_ids else old_weight) for target in targets
    )


def chosen_port(view: View, service: Service, route: Route) -> int:
    """Return the container port that the cluster has chosen for a route without one, or 0."""
    if route.port or route.redirect:
        return 0
    serving = filter(healthy, view.tasks_of_service(service.id))
    newest = max(serving, key=lambda task: task.meta.created_at, default=None)
    return published_port(service.spec) or (image_port(newest) if newest else 0)


def proxy_nodes(view: View) -> list[Node]:
    """Return the Ready nodes that are to run a proxy."""
    return [node for node in view.nodes() if view.is_ready(node.id) and serves_ingress(view, node)]
