"""Keeps the guards that a change would take away without asking for it.

A change asks with a value that differs from the last one in its files, such as a longer list or `sign_in: false`.
A rollback never asks."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from pyswarm.objects import PreviewSettings
from pyswarm.rules.domains.exposure.guards import (
    Covers,
    copy_guard,
    intersect,
    is_admitted,
    is_within,
    list_guards,
    list_lowered,
)
from pyswarm.rules.domains.exposure.matching import is_below, match_routes, prefix_of
from pyswarm.rules.domains.exposure.openings import (
    Opening,
    Specs,
    all_routes,
    find_bypasses,
    find_openings,
    is_reachable,
    routes_of,
)
from pyswarm.specs import PortConfig, Route, ServiceSpec


def keep_in_route(live: Route, wanted: Route, base: Route | None = None) -> Route:
    """Return `wanted` with the guards of `live` that it does not ask to lower. `base` is from the last files."""
    base = base or Route(host=wanted.host)
    route, ended = _merge_lists(wanted, live, base=base, if_disjoint=live), {*wanted.ended} - {*base.ended}
    has_replacement = {"allow": wanted.allow, "sign_in": wanted.sign_in, "basic_auth": wanted.basic_auth}
    for guard in list_guards(live):
        if not (has_replacement[guard] or guard in ended or wanted.redirect):
            route = copy_guard(route, live, guard, prefix_of(route.path))
    route = replace(route, ended=tuple(guard for guard in route.ended if guard not in list_guards(route)))
    # Turning off a guard that is off already is no change.
    return live if replace(route, ended=live.ended) == live else route


def keep_in_service(live: Iterable[Route], wanted: ServiceSpec, base: Iterable[Route] = ()) -> ServiceSpec:
    """Apply `keep_in_route` to each of the service's addresses that is among the `live` routes."""
    live_routes, base_routes = _by_address(live), _by_address(base)
    routes = (
        keep_in_route(live_routes[route.address], route, base_routes.get(route.address))
        if route.address in live_routes
        else route
        for route in wanted.domains
    )
    return replace(wanted, domains=tuple(routes))


def keep_in_previews(live: PreviewSettings, wanted: PreviewSettings) -> PreviewSettings:
    return wanted.with_guards(keep_in_route(replace(live, domain=wanted.domain).route, wanted.route))


def keep_in_deploy(
    running: Specs,
    wanted: Sequence[ServiceSpec],
    own: Collection[str],
    removed: Collection[str],
    last_files: Specs,
) -> tuple[ServiceSpec, ...]:
    """Return a deploy's services with the guards, guarded paths and closed ports that it does not ask to change.

    `own` names the stack's `running` services. Another stack's guard is never copied, and a new address gets none:
    those openings are left to the table of risks."""
    live, base = [route for name in sorted(own) for route in routes_of(running, name)], all_routes(last_files)
    specs = {spec.name: keep_in_service(live, spec, base) if spec.domains else spec for spec in wanted}
    addresses = {route.address for route in all_routes(specs)}

    def may_open(opening: Opening) -> bool:
        is_left_out = opening.old in live and opening.old.address not in addresses
        return not (is_left_out and opening.old in match_routes(live, opening.host, opening.prefix))

    closed = _close_openings(running, specs, removed, may_open)
    return tuple(
        _drop_bypasses(running, spec, last_files[name].endpoint.ports if name in last_files else ())
        for name, spec in closed.items()
    )


def keep_in_rollback(
    running: Specs, wanted: Sequence[ServiceSpec], removed: Collection[str] = ()
) -> tuple[ServiceSpec, ...]:
    """Return the services that a rollback restores, with the protection that it would take from `running`."""
    rollback = _Rollback(running, wanted)
    closed = _close_openings(running, rollback.specs, removed, rollback.may_open)
    return tuple(_drop_bypasses(running, spec, spec.endpoint.ports) for spec in closed.values())


class _Rollback:
    """A return to earlier specs. It asks for no opening, but may undo a failed release's mistake."""

    def __init__(self, running: Specs, wanted: Sequence[ServiceSpec]) -> None:
        self._running = running
        openings = find_openings(running, {**running, **{spec.name: spec for spec in wanted}})
        self._opening_services = {opening.service for opening in openings}
        self.specs: Specs = {spec.name: self._keep_withdrawals(spec) for spec in wanted}

    def _keep_withdrawals(self, spec: ServiceSpec) -> ServiceSpec:
        """Return the spec without the addresses, users, open paths and passwords that were withdrawn since."""
        live_routes = _by_address(routes_of(self._running, spec.name))
        routes: list[Route] = []
        for route in spec.domains:
            merged = route
            if live := live_routes.get(route.address):
                merged = _merge_lists(route, live, base=route, if_disjoint=route)
                if spec.name not in self._opening_services:
                    # A path that the list has lost was not withdrawn: it has a public route of its own, for example.
                    merged = replace(merged, open_paths=route.open_paths)
                if route.passwords and live.passwords:
                    merged = replace(merged, basic_auth=live.basic_auth)
            routes.append(merged)
        return replace(spec, domains=tuple(routes))

    def may_open(self, opening: Opening) -> bool:
        """Return whether the opening undoes no protection that was added."""
        restored = routes_of(self.specs, opening.service)
        if opening.old.address == opening.new.address:
            # After `_merge_lists`, two lists differ only if they share no entry. The failed release's is not kept.
            has_own_list = opening.guard in ("allow", "sign_in") and opening.guard in list_guards(opening.new)
            return has_own_list and opening.new in restored
        # The address returns to a service that had it beside the guarded one.
        return opening.old in restored and self._is_open_already(opening)

    def _is_open_already(self, opening: Opening) -> bool:
        serving = match_routes(all_routes(self._running), opening.host, opening.prefix)
        return any(
            not route.redirect and not list_lowered(route, opening.new, opening.prefix) for route in serving
        )


def _by_address(routes: Iterable[Route]) -> dict[str, Route]:
    return {route.address: route for route in routes}


def _merge_lists(route: Route, live: Route, *, base: Route, if_disjoint: Route) -> Route:
    """Return the route with only the list entries that `live` admits too, and those that are new since `base`.

    An empty `sign_in` or `allow` would admit everyone, so the list of `if_disjoint` takes its place."""
    if route.sign_in and live.sign_in:
        paths = _merge_entries(route.open_paths, live.open_paths, base.open_paths, is_below)
        users = _merge_entries(route.sign_in, live.sign_in, base.sign_in, is_admitted)
        route = replace(route, open_paths=paths, sign_in=users or if_disjoint.sign_in)
    elif route.sign_in and live.passwords:  # these have covered every path
        route = replace(route, open_paths=_merge_entries(route.open_paths, (), base.open_paths, is_below))
    if route.allow and live.allow:
        networks = _merge_entries(route.allow, live.allow, base.allow, is_within)
        route = replace(route, allow=networks or if_disjoint.allow)
    return route


def _merge_entries(
    wanted: Sequence[str], live: Sequence[str], base: Sequence[str], covers: Covers
) -> tuple[str, ...]:
    added = {entry for entry in wanted if not covers(entry, base)}
    return intersect(wanted, live, covers, exempt=added)


def _close_openings(
    running: Specs, wanted: Specs, removed: Collection[str], may_open: Callable[[Opening], bool]
) -> Specs:
    """Return the change's services, with routes that close each opening that it may not make."""
    specs = dict(wanted)
    untouched = {name: spec for name, spec in running.items() if name not in wanted and name not in removed}
    wanted_addresses = {route.address for route in all_routes(wanted)}
    handled: list[Opening] = []
    while True:
        # One at a time, because a kept route changes where other requests go.
        openings = find_openings(running, {**untouched, **specs})
        opening = next((opening for opening in openings if opening not in handled), None)
        if opening is None:
            return specs
        handled.append(opening)
        if may_open(opening):
            continue
        if opening.service in specs:
            specs[opening.service] = _put_route(specs[opening.service], _build_closing_route(opening))
        elif opening.old.address not in wanted_addresses:
            # The requests would fall to a service outside the change, so the guarded route stays with its owner.
            for name, spec in specs.items():
                if opening.old in routes_of(running, name):
                    specs[name] = _put_route(spec, opening.old)


def _build_closing_route(opening: Opening) -> Route:
    """Return a route that refuses the opening's requests, and leaves the rest of the new route as it is."""
    old, route = opening.old, replace(opening.new, host=opening.host)
    old_prefix = prefix_of(old.path)
    if opening.prefix.startswith(old_prefix) and len(old_prefix) > len(prefix_of(route.path)):
        # Only a part was guarded, such as `/admin` below `/`, so that part gets a route of its own.
        route = replace(route, path=old.path, strip_prefix=route.strip_prefix and old.strip_prefix)
    route = copy_guard(route, old, opening.guard, opening.prefix)
    # Validation refuses an open path outside its route.
    return replace(route, open_paths=tuple(path for path in route.open_paths if is_below(path, [route.path])))


def _put_route(spec: ServiceSpec, route: Route) -> ServiceSpec:
    routes = _by_address(spec.domains)
    routes[route.address] = route
    return replace(spec, domains=tuple(routes.values()))


def _drop_bypasses(running: Specs, spec: ServiceSpec, earlier_ports: Collection[PortConfig]) -> ServiceSpec:
    """Return the spec without the `earlier_ports` that were closed since, and would bypass its guards."""
    if not any(map(list_guards, routes_of(running, spec.name))):
        return spec
    live_ports = list(filter(is_reachable, running[spec.name].endpoint.ports))
    live_targets = {port.target_port for port in live_ports}
    live_published = {port.published_port for port in live_ports if port.published_port}
    dropped: list[PortConfig] = []
    for port, _ in find_bypasses(spec):
        if port.target_port in live_targets:
            continue  # this bypass exists already
        if port.published_port in live_published:
            continue  # the port has only been led elsewhere, so nobody has closed it
        if port in earlier_ports:
            dropped.append(port)
    ports = tuple(port for port in spec.endpoint.ports if port not in dropped)
    return replace(spec, endpoint=replace(spec.endpoint, ports=ports))
