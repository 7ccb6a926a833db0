"""Finds the requests that a change lets past a guard.

Routes are chosen by prefix, so one request for each host and path that a route names stands for all requests."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product

from pyswarm.plumbing.hostport import parse_ip
from pyswarm.rules.domains.exposure.guards import Guard, list_guards, list_lowered, needs_login
from pyswarm.rules.domains.exposure.matching import RouteIndex, list_prefixes, match_routes, prefix_of
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.rules.tasks.route_ports import published_port
from pyswarm.specs import PortConfig, Route, ServiceSpec

Specs = Mapping[str, ServiceSpec]
"""Services by name."""


@dataclass(frozen=True, slots=True)
class Opening:
    """Requests that a guard of the route `old` refused, and that the route `new` passes to `service`."""

    host: str
    prefix: str
    guard: Guard
    old: Route
    new: Route
    service: str

    @property
    def address(self) -> str:
        return self.host + self.prefix.rstrip("/")

    @property
    def is_stated(self) -> bool:
        """Whether the new route has a value for this guard, such as a list or `sign_in: false`, and these requests."""
        if self.guard == "open_paths":  # the login stays, so only an entry in that list lifts it
            return self.old.address == self.new.address or self.prefix in map(prefix_of, self.new.open_paths)
        if self.old.address == self.new.address:
            return self.guard in (*self.new.ended, *list_guards(self.new))
        # A value for `/` says nothing about a stricter `/admin`.
        is_whole_route = len(prefix_of(self.old.path)) <= len(prefix_of(self.new.path))
        return is_whole_route and self.guard in (*self.new.ended, *list_guards(self.new))

    @property
    def is_public(self) -> bool:
        return not (self.new.limits_addresses or needs_login(self.new, self.prefix))


@dataclass(frozen=True, slots=True)
class _Request:
    """A request, with the route and the service that get it after the change."""

    host: str
    prefix: str
    route: Route
    service: str


def routes_of(specs: Specs, service: str) -> tuple[Route, ...]:
    return specs[service].domains if service in specs else ()


def all_routes(specs: Specs) -> list[Route]:
    return [route for spec in specs.values() for route in spec.domains]


def find_openings(before: Specs, after: Specs) -> Iterator[Opening]:
    """Yield the requests that need less after the change. Both arguments have all services with domains."""
    old_index, new_index = RouteIndex(all_routes(before)), RouteIndex(all_routes(after))
    for service, route in _find_affected_routes(before, after):
        own_before = routes_of(before, service)
        related = [route, *own_before, *old_index.overlapping(route.host)]
        for request in _list_requests(service, route, related, new_index):
            served_by = [old for old in old_index.match(request.host, request.prefix) if not old.redirect]
            yield from _compare(request, served_by)
            # An address that is new to the service is also a new way to what its other addresses protect.
            same_server = _select_by_port(own_before, route)
            if not any(old in same_server for old in served_by):
                yield from _compare(request, _find_other_ways(request, same_server, after[service].domains))


def _find_affected_routes(before: Specs, after: Specs) -> Iterator[tuple[str, Route]]:
    """Yield the routes of `after` that may open something, each with its service's name."""
    changed_routes: list[Route] = []
    for service in {*before, *after}:
        if routes_of(before, service) != routes_of(after, service):
            changed_routes += (*routes_of(before, service), *routes_of(after, service))
    changed = RouteIndex(changed_routes)
    guarded = RouteIndex(filter(list_guards, all_routes(before)))

    for service, spec in sorted(after.items()):
        had_guards = any(map(list_guards, routes_of(before, service)))
        for route in spec.domains:
            if route.redirect:
                continue  # it passes no request to the service
            # An unchanged route counts too: it gets the requests of a route that was removed from its host.
            if changed.overlapping(route.host) and (had_guards or guarded.overlapping(route.host)):
                yield service, route


def _list_requests(
    service: str, route: Route, related: Sequence[Route], new_index: RouteIndex
) -> list[_Request]:
    """Return the requests that `route` gets, among the hosts and paths that the `related` routes name."""
    hosts = {other.host for other in related if route.host in (other.host, wildcard_for(other.host))}
    named = {prefix for other in related for prefix in list_prefixes(other)}
    prefixes = [prefix for prefix in named if prefix.startswith(prefix_of(route.path))]
    return [
        _Request(host, prefix, route, service)
        for host, prefix in sorted(product(hosts, prefixes))
        if route in new_index.match(host, prefix)
    ]


def _compare(request: _Request, old_ways: Sequence[Route]) -> Iterator[Opening]:
    """Yield the request's openings, given the routes that led to the same place before the change."""
    lowered = [list_lowered(old, request.route, request.prefix) for old in old_ways]
    # If even one of the old ways was this open, strangers gain nothing.
    if old_ways and all(lowered):
        for guard in lowered[0]:
            yield Opening(request.host, request.prefix, guard, old_ways[0], request.route, request.service)


def _select_by_port(own: Sequence[Route], new: Route) -> Sequence[Route]:
    """Return a service's routes that name the port of `new`. If none does, any of them may lead to that server."""
    return [route for route in own if new.port and route.port == new.port] or own


def _find_other_ways(
    request: _Request, own_before: Sequence[Route], own_after: Sequence[Route]
) -> list[Route]:
    """Return the service's earlier routes to the request's path on any host, or else its removed routes."""
    candidates = [route for route in own_before if not route.redirect]
    if port := request.route.port:
        # A port that the service still uses beside this one belongs to another server.
        other_ports = {route.port for route in own_after if route.port and route.port != port}
        candidates = [route for route in candidates if route.port not in other_ports]

    hosts = sorted({route.host for route in candidates})
    if same_path := [route for host in hosts for route in match_routes(candidates, host, request.prefix)]:
        return same_path
    # The path is new to the service, so it may be a removed route's new name.
    staying = {route.address for route in own_after}
    return [route for route in candidates if route.address not in staying]


def is_reachable(port: PortConfig) -> bool:
    """Return whether other machines can reach a published port."""
    address = parse_ip(port.host_ip)
    return address is None or not address.is_loopback


def find_bypasses(spec: ServiceSpec) -> Iterator[tuple[PortConfig, Route]]:
    """Yield each port on which other machines may reach the same server as a route with a guard, and that route."""
    guarded_by_port: dict[int, Route] = {}
    for route in spec.domains:
        if list_guards(route) and not route.redirect:
            guarded_by_port.setdefault(route.port or published_port(spec), route)
    for port in filter(is_reachable, spec.endpoint.ports):
        if port.protocol == "tcp" and port.target_port in guarded_by_port:
            yield port, guarded_by_port[port.target_port]
