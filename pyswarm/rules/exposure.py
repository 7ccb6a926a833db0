"""Compares what strangers can reach before and after a change, and keeps protection that nobody asked to lower.
Does no I/O.

A route's *guards* are `sign_in` with its `open_paths`, `basic_auth` and `allow`. Routes are chosen by prefix, so one
request for each host and path that a route names stands for all requests."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce
from ipaddress import ip_network
from itertools import product
from typing import Literal

from pyswarm.rules.route_ports import published_port
from pyswarm.specs import EVERYONE, PortConfig, Route, ServiceSpec
from pyswarm.validation.domains import wildcard_for

MAX_NEW_ADDRESSES = 20
"""The most new addresses of one change that old tasks may serve. Each is compared with every old route."""
Specs = Mapping[str, ServiceSpec]
Guard = Literal["sign_in", "open_paths", "basic_auth", "allow"]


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
    def is_public(self) -> bool:
        return not (self.new.allow or _needs_login(self.new, self.prefix))


class _RouteIndex:
    """Finds routes by host, so that a comparison does not grow with the square of the cluster's domains."""

    def __init__(self, routes: Iterable[Route]) -> None:
        self._at, self._below = defaultdict[str, list[Route]](list), defaultdict[str, list[Route]](list)
        for route in routes:
            self._at[route.host].append(route)
            self._below[wildcard_for(route.host)].append(route)

    def overlapping(self, host: str) -> list[Route]:
        """Return the routes that share requests with this host or wildcard."""
        wildcard = wildcard_for(host)
        return self._below[host] if host == wildcard else [*self._at[host], *self._at[wildcard]]


def list_guards(route: Route) -> list[str]:
    values = {"sign_in": route.sign_in, "basic_auth": route.passwords, "allow": route.allow}
    return [guard for guard, value in values.items() if value]


def find_openings(before: Specs, after: Specs) -> Iterator[Opening]:
    """Yield the requests that need less after the change. Both arguments have all services with domains, by name."""
    old_routes, new_routes = (
        _RouteIndex(r for spec in specs.values() for r in spec.domains) for specs in (before, after)
    )
    changed = [name for name in {*before, *after} if _routes(before, name) != _routes(after, name)]
    changed_routes = _RouteIndex(
        r for name in changed for r in (*_routes(before, name), *_routes(after, name))
    )
    guarded = _RouteIndex(r for spec in before.values() for r in spec.domains if list_guards(r))
    for name, spec in sorted(after.items()):
        own = _routes(before, name)
        has_guards = any(map(list_guards, own))
        for new in spec.domains:
            if new.redirect or not changed_routes.overlapping(new.host):
                continue
            earlier = old_routes.overlapping(new.host)
            if not (has_guards or guarded.overlapping(new.host)):
                continue
            for host, prefix in _list_requests(new, [new, *own, *earlier]):
                if new not in match_routes(new_routes.overlapping(host), host, prefix):
                    continue
                served = [
                    route
                    for route in match_routes(old_routes.overlapping(host), host, prefix)
                    if not route.redirect
                ]
                # An address that is new to the service is also a new way to what its other addresses protect.
                is_known = any(route in _select_by_port(own, new) for route in served)
                for ways in (served, [] if is_known else _find_other_ways(own, spec, new, prefix)):
                    lowered = [list(_find_lowered(old, new, prefix)) for old in ways]
                    if lowered and all(lowered):
                        yield from (Opening(host, prefix, guard, ways[0], new, name) for guard in lowered[0])


def find_bypasses(spec: ServiceSpec) -> Iterator[tuple[PortConfig, Route]]:
    """Yield each published port that may lead to the same server as a route with a guard, and that route."""
    guarded = [route for route in spec.domains if list_guards(route) and not route.redirect]
    for port in (port for port in spec.endpoint.ports if port.protocol == "tcp"):
        if route := next(
            (route for route in guarded if (route.port or published_port(spec)) == port.target_port), None
        ):
            yield port, route


def keep_protection(
    running: Specs,
    wanted: Sequence[ServiceSpec],
    removed: Collection[str] = (),
    committed: Specs | None = None,
) -> tuple[ServiceSpec, ...]:
    """Return the `wanted` services of an unattended change, with the protection that it would take from `running`.

    For a commit, `committed` has the services of the commit before it: a difference from those is a request."""
    specs = {spec.name: _merge_lists(spec, running, committed) for spec in wanted}
    taken = {route.address for spec in wanted for route in spec.domains}
    others = {name: spec for name, spec in running.items() if name not in specs and name not in removed}
    is_requested = _read_requests({**others, **committed}, others | specs) if committed else None
    is_restored = partial(_is_restored, running, dict(specs)) if committed is None else None
    handled: list[Opening] = []
    # One at a time, because a kept route changes where other requests go.
    while opening := next((o for o in find_openings(running, others | specs) if o not in handled), None):
        handled.append(opening)
        if (is_requested and is_requested(opening)) or (is_restored and is_restored(opening)):
            continue
        if opening.service in specs:
            specs[opening.service] = _put_route(specs[opening.service], _close(opening))
        elif opening.old.address not in taken:  # the requests would fall to a service outside the change
            for name in (name for name in specs if opening.old in _routes(running, name)):
                specs[name] = _put_route(specs[name], opening.old)
    return tuple(_drop_bypasses(spec, running, committed) for spec in specs.values())


def add_guards(route: Route, model: Route) -> Route:
    """Return the route with each guard of `model` that refuses a request which the route admits."""
    for prefix in _list_prefixes(route):
        for guard in list(_find_lowered(model, route, prefix)):
            route = _copy_guard(route, model, guard, prefix)
    return route


def narrow_route(
    wider: Route, new: Route, before: Collection[Route], after: Collection[Route]
) -> Route | None:
    """Return `wider` for the address of `new` alone, or None if its requests would change or lose a guard."""
    kept = {route.address for route in after if route.host == new.host} - {new.address}
    guarded = [r for r in (*before, *after) if r.host in (wider.host, new.host) and list_guards(r)]
    models = [route for route in guarded if route.address in (wider.address, new.address)]
    hides = any(_is_below(r.path, [new.path]) and r.address not in kept and r not in models for r in guarded)
    differ = len({(r.allow, r.basic_auth, r.sign_in, r.open_paths) for r in models}) > 1
    if hides or differ or wider.redirect or (wider.strip_prefix and wider.path != new.path):
        return None
    return reduce(add_guards, models, replace(wider, host=new.host, path=new.path))


def intersect_allowed(one: tuple[str, ...], other: tuple[str, ...]) -> tuple[str, ...]:
    """Return the `allow` list of the clients that both admit. An empty one admits all, and no client is 0.0.0.0."""
    return (_merge_entries(one, other, one, _is_within) or ("0.0.0.0/32",)) if one and other else one or other


def narrow_sign_in(outer: tuple[str, ...], inner: tuple[str, ...]) -> tuple[str, ...]:
    """Return the entries that both `sign_in` lists admit, or `outer` if there are none."""
    return _merge_entries(outer, inner, outer, _is_admitted) or outer


def _routes(specs: Specs, name: str) -> tuple[Route, ...]:
    return specs[name].domains if name in specs else ()


def _prefix(path: str) -> str:
    return f"{path.rstrip('/')}/".removesuffix("*/")


def _list_prefixes(route: Route) -> list[str]:
    return [_prefix(path) for path in (route.path, *route.open_paths)]


def _list_requests(new: Route, related: Sequence[Route]) -> list[tuple[str, str]]:
    hosts = {route.host for route in related if new.host in (route.host, wildcard_for(route.host))}
    prefixes = {prefix for route in related for prefix in _list_prefixes(route)}
    return sorted(product(hosts, (prefix for prefix in prefixes if prefix.startswith(_prefix(new.path)))))


def match_routes(routes: Iterable[Route], host: str, prefix: str) -> list[Route]:
    """Return the routes that the proxy may choose. After a rollback, two services can have one address."""

    def rank(route: Route) -> tuple[bool, int]:
        return route.host == host, len(_prefix(route.path))

    hosts = host, wildcard_for(host)
    matching = [route for route in routes if route.host in hosts and prefix.startswith(_prefix(route.path))]
    return [route for route in matching if rank(route) == max(map(rank, matching))]


def _select_by_port(own: Sequence[Route], new: Route) -> Sequence[Route]:
    """Return a service's routes that name the port of `new`. If none does, any of them may lead to that server."""
    return [route for route in own if new.port and route.port == new.port] or own


def _find_other_ways(own: Sequence[Route], spec: ServiceSpec, new: Route, prefix: str) -> list[Route]:
    """Return the service's earlier routes to this path on any host, or else those that `new` may replace."""
    other_ports = {route.port for route in spec.domains if new.port} - {0, new.port}
    routes = [
        route for route in _select_by_port(own, new) if not route.redirect and route.port not in other_ports
    ]
    ways = [
        way for host in sorted({route.host for route in routes}) for way in match_routes(routes, host, prefix)
    ]
    staying = {route.address for route in spec.domains}
    return ways or [route for route in routes if route.address not in staying]


def _needs_login(route: Route, prefix: str) -> bool:
    return bool(route.passwords or (route.sign_in and not _is_below(prefix, route.open_paths)))


def _find_lowered(old: Route, new: Route, prefix: str) -> Iterator[Guard]:
    if old.allow and not (new.allow and all(_is_within(entry, old.allow) for entry in new.allow)):
        yield "allow"
    if not _needs_login(old, prefix):
        return
    if new.sign_in and not _needs_login(new, prefix):
        yield "open_paths"
    elif old.sign_in:
        if not new.sign_in or not (EVERYONE in old.sign_in or set(new.sign_in) <= set(old.sign_in)):
            yield "sign_in"
    elif not _needs_login(new, prefix):
        yield "basic_auth"


def _is_within(entry: str, allowed: Iterable[str]) -> bool:
    try:
        inner, *networks = (ip_network(text, strict=False) for text in (entry, *allowed))
    except ValueError:
        return True  # validation refuses the change, so it opens nothing
    return any(inner[0] in network and inner[-1] in network for network in networks)


def _merge_lists(spec: ServiceSpec, running: Specs, committed: Specs | None) -> ServiceSpec:
    """Return the spec without the entries of `allow`, `sign_in` and `open_paths` that were withdrawn from the running
    service, except those that a commit adds. A rollback also keeps the running passwords."""
    present, earlier = (
        {r.address: r for r in _routes(specs, spec.name)} for specs in (running, committed or {})
    )

    def merge(route: Route) -> Route:
        if (live := present.get(route.address)) is None:
            return route
        base = route if committed is None else earlier.get(route.address, Route(host=""))
        if route.sign_in and live.sign_in:
            paths = _merge_entries(route.open_paths, live.open_paths, base.open_paths, _is_below)
            users = _merge_entries(route.sign_in, live.sign_in, base.sign_in, _is_admitted)
            route = replace(
                route, open_paths=paths, sign_in=users or (route if committed is None else live).sign_in
            )
        if route.allow and live.allow:
            networks = _merge_entries(route.allow, live.allow, base.allow, _is_within)
            route = replace(route, allow=networks or (route if committed is None else live).allow)
        keeps_passwords = committed is None and route.passwords and live.passwords
        return replace(route, basic_auth=live.basic_auth) if keeps_passwords else route

    return replace(spec, domains=tuple(map(merge, spec.domains)))


def _merge_entries(
    wanted: Sequence[str],
    running: Sequence[str],
    base: Sequence[str],
    covers: Callable[[str, Sequence[str]], bool],
) -> tuple[str, ...]:
    """Return what both lists admit, and the `wanted` entries that are new since `base`."""
    kept = [entry for entry in wanted if covers(entry, running) or not covers(entry, base)]
    return (*kept, *(entry for entry in running if covers(entry, wanted) and not covers(entry, kept)))


def _is_below(path: str, paths: Sequence[str]) -> bool:
    return _prefix(path).startswith(tuple(map(_prefix, paths)))


def _is_admitted(entry: str, admitted: Sequence[str]) -> bool:
    return entry in admitted or EVERYONE in admitted


def _is_restored(running: Specs, wanted: Specs, opening: Opening) -> bool:
    """Return whether a rollback may make an opening, because it undoes no protection that was added."""
    old, new, restored = opening.old, opening.new, _routes(wanted, opening.service)
    if old.address == new.address:
        # After `_merge_lists`, the lists differ only if they share no entry. Then the failed release's is not kept.
        return opening.guard in ("allow", "sign_in") and new in restored and bool(getattr(new, opening.guard))
    # The address is this open already, and returns to a service that had it beside the guarded one.
    served = match_routes(
        (r for spec in running.values() for r in spec.domains), opening.host, opening.prefix
    )
    is_open = any(not (route.redirect or any(_find_lowered(route, new, opening.prefix))) for route in served)
    return is_open and old in restored


def _read_requests(committed: Specs, wanted: Specs) -> Callable[[Opening], bool]:
    """Return a test of whether a commit asks for an opening: it lowers that guard, or gives it a new value."""
    lowered = {(opening.address, opening.guard) for opening in find_openings(committed, wanted)}

    def is_requested(opening: Opening) -> bool:
        old, new = (
            [
                getattr(r, opening.guard)
                for r in _routes(specs, opening.service)
                if r.address == opening.new.address
            ]
            for specs in (committed, wanted)
        )
        # A new value for `/` says nothing about a stricter `/admin`.
        is_rewritten = opening.old.address == opening.new.address and any(new) and old != new
        return is_rewritten or (opening.address, opening.guard) in lowered

    return is_requested


def _close(opening: Opening) -> Route:
    """Return a route that refuses the opening's requests, and leaves the rest of the new route as it is."""
    old, route = opening.old, replace(opening.new, host=opening.host)
    if opening.prefix.startswith(_prefix(old.path)) and len(_prefix(old.path)) > len(_prefix(route.path)):
        route = replace(route, path=old.path, strip_prefix=route.strip_prefix and old.strip_prefix)
    route = _copy_guard(route, old, opening.guard, opening.prefix)
    below = (path for path in route.open_paths if _prefix(path).startswith(_prefix(route.path)))
    return replace(route, open_paths=tuple(below))


def _copy_guard(route: Route, model: Route, guard: Guard, prefix: str) -> Route:
    if guard == "allow":
        return replace(route, allow=model.allow)
    if guard == "open_paths":
        return replace(
            route, open_paths=tuple(p for p in route.open_paths if not prefix.startswith(_prefix(p)))
        )
    if route.tls == "off":  # the cookie needs HTTPS, and a password must not start to travel in clear
        route = replace(route, tls=model.tls, certificate=model.certificate, key=model.key)
    open_paths = route.open_paths if route.basic_auth else model.open_paths
    return replace(route, sign_in=model.sign_in, basic_auth=model.basic_auth, open_paths=open_paths)


def _put_route(spec: ServiceSpec, route: Route) -> ServiceSpec:
    return replace(spec, domains=tuple({r.address: r for r in (*spec.domains, route)}.values()))


def _drop_bypasses(spec: ServiceSpec, running: Specs, committed: Specs | None) -> ServiceSpec:
    """Return the spec without the ports that would newly bypass its guards, except those that a commit adds."""
    if not any(map(list_guards, _routes(running, spec.name))):
        return spec
    present = running[spec.name].endpoint.ports
    published = {port.target_port for port in present}
    # A port that is still published has only been led elsewhere, so nobody has closed it.
    in_use = {port.published_port for port in present} - {0}
    unasked = (spec if committed is None else committed.get(spec.name, spec)).endpoint.ports
    dropped = [
        port
        for port, _ in find_bypasses(spec)
        if port.target_port not in published and port.published_port not in in_use and port in unasked
    ]
    ports = tuple(port for port in spec.endpoint.ports if port not in dropped)
    return replace(spec, endpoint=replace(spec.endpoint, ports=ports))
