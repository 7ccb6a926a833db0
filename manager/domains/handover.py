"""Starts moving domains between services. Does no I/O.

A host and path is in the spec of one service. When a request moves it, the service that has been serving it keeps it in
`outgoing_routes`, until `manager.domains.handover_reconciler` ends the move."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from pyswarm.identity.mentions import mention
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.data.mounts import share_data
from pyswarm.rules.domains.exposure import MAX_NEW_ADDRESSES, match_routes, narrow_route
from pyswarm.rules.tasks.route_ports import published_port
from pyswarm.specs import Route, ServiceSpec
from pyswarm.status.phrases import phrase


def begin(tx: Transaction, requested: Sequence[Service], stack: str = "") -> list[str]:
    """Start the moves that the staged changes ask for, and return a note about each.

    The `requested` services take routes from the services named in `take_from`, and from the rest of `stack`."""
    served = _served_before(tx)
    _take_routes(tx, requested, stack)
    live = [service for service in tx.view.services_with_domains() if not service.pending_delete]
    owners = {route.address: service for service in live for route in service.spec.domains}
    touched = {service.id for service in requested} | {change.obj.id for change in tx.changes}
    splits = list(_find_splits(served, live))
    notes: list[str] = []
    for old in filter(None, [tx.view.get(Service, id) for id in sorted(served)]):
        if old.id not in touched and not (stack and recorded_stack(old.spec) == stack):
            continue
        own = {route.address for route in old.spec.domains if not old.pending_delete}
        routes = tuple(r for r in served[old.id] if r.address in owners and r.address not in own)
        split = {route.address: route for id, route in splits if id == old.id and route.address not in own}
        changed = replace(
            _with_outgoing(old, (*routes, *split.values()), requested), split_addresses=tuple(split)
        )
        if changed != old:
            tx.put(changed)
            notes += (_note(route, old, owners[route.address]) for route in changed.outgoing_routes)
    return notes


def _find_splits(
    served: Mapping[str, Sequence[Route]], live: Sequence[Service]
) -> Iterator[tuple[str, Route]]:
    """Yield a route for each new address that a wider route has been serving, with the id of that one's service."""
    servers = {route.address: id for id, routes in served.items() for route in routes}
    before = [route for routes in served.values() for route in routes]
    after = {(s.id, route.address): _with_port(route, s.spec) for s in live for route in s.spec.domains}
    added = [route for route in after.values() if route.address not in servers and not route.redirect]
    for new in added if len(added) <= MAX_NEW_ADDRESSES else ():
        for wider in match_routes(before, new.host, f"{new.path}/"):
            id = servers[wider.address]
            if route := narrow_route(after.get((id, wider.address), wider), new, before, after.values()):
                yield id, route


def _note(route: Route, old: Service, new: Service) -> str:
    ending = ", without a canary" if new.spec.canary else ""
    return phrase(
        "domain {} moves from {} to {} once that service is ready{}",
        route.address,
        mention(old),
        mention(new),
        ending,
    )


def _served_before(tx: Transaction) -> Mapping[str, Sequence[Route]]:
    """Return the routes that each service served before the transaction, by service id."""
    originals: dict[str, Service | None] = {
        service.id: service for service in tx.view.services_with_domains()
    }
    for change in reversed(tx.changes):
        if isinstance(change.obj, Service):
            originals[change.obj.id] = change.of(Service)[0]
    live = [service for service in originals.values() if service and not service.pending_delete]
    moving = {route.address for service in live for route in service.outgoing_routes}
    return {
        service.id: [
            *(route for route in service.outgoing_routes if route.address not in service.split_addresses),
            *(
                _with_port(route, service.spec)
                for route in service.spec.domains
                if route.address not in moving
            ),
        ]
        for service in live
    }


def _with_port(route: Route, spec: ServiceSpec) -> Route:
    """Keep the route's default port, which would change if the published port moved too."""
    port = route.port or published_port(spec)
    return route if port == route.port else replace(route, port=port)


def _take_routes(tx: Transaction, requested: Sequence[Service], stack: str) -> None:
    sources = {route.address: route.take_from for service in requested for route in service.spec.domains}
    ids = {service.id for service in requested}
    for other in tx.view.services_with_domains():
        if other.id in ids or other.pending_delete:
            continue
        leftover = bool(stack) and recorded_stack(other.spec) == stack
        kept = tuple(
            route
            for route in other.spec.domains
            if route.address not in sources or not (leftover or sources[route.address] == other.spec.name)
        )
        if kept != other.spec.domains:
            tx.put(replace(other, spec=with_domains(other.spec, kept)))


def with_domains(spec: ServiceSpec, domains: tuple[Route, ...]) -> ServiceSpec:
    return replace(spec, domains=domains, canary=spec.canary if domains else None)


def _with_outgoing(old: Service, routes: tuple[Route, ...], requested: Sequence[Service]) -> Service:
    """Return the service with these outgoing routes. Its removal waits for them, unless it is in a successor's way."""
    if not (old.pending_delete or old.retiring):
        return replace(old, outgoing_routes=routes)
    if not routes or any(new.id != old.id and _exclude_each_other(old.spec, new.spec) for new in requested):
        return replace(old, outgoing_routes=(), retiring=False, pending_delete=True)
    host_ports = tuple(port for port in old.spec.endpoint.ports if port.publish_mode == "host")
    spec = replace(with_domains(old.spec, ()), endpoint=replace(old.spec.endpoint, ports=host_ports))
    return replace(old, spec=spec, outgoing_routes=routes, retiring=True, pending_delete=False)


def _exclude_each_other(old: ServiceSpec, new: ServiceSpec) -> bool:
    held = {port.published_port for port in old.endpoint.ports if port.publish_mode == "host"} - {0}
    return share_data(old, new) or any(port.published_port in held for port in new.endpoint.ports)
