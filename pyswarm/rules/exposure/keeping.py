"""Keeps the protection that an unattended change would take away, since nobody is there to confirm it.

Such a change is a rollback or a git commit. `_Rollback` and `_Commit` hold all that differs between the two."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from pyswarm.rules.exposure.guards import (
    Covers,
    copy_guard,
    intersect,
    is_admitted,
    is_within,
    list_guards,
    list_lowered,
)
from pyswarm.rules.exposure.matching import is_below, match_routes, prefix_of
from pyswarm.rules.exposure.openings import (
    Opening,
    Specs,
    all_routes,
    find_bypasses,
    find_openings,
    routes_of,
)
from pyswarm.specs import PortConfig, Route, ServiceSpec


def keep_protection(
    running: Specs,
    wanted: Sequence[ServiceSpec],
    removed: Collection[str] = (),
    committed: Specs | None = None,
) -> tuple[ServiceSpec, ...]:
    """Return the `wanted` services of an unattended change, with the protection that it would take from `running`.

    For a commit, `committed` has the services of the commit before it: a difference from those is a request."""
    touched = {*removed, *(spec.name for spec in wanted)}
    untouched = {name: spec for name, spec in running.items() if name not in touched}
    if committed is None:
        change = _Rollback(running, wanted)
    else:
        change = _Commit(running, wanted, committed, untouched)
    closed = _close_openings(change, running, untouched)
    return tuple(_drop_bypasses(change, running, spec) for spec in closed.values())


class _Rollback:
    """A return to earlier specs. It asks for no opening, but may undo a failed release's mistake."""

    def __init__(self, running: Specs, wanted: Sequence[ServiceSpec]) -> None:
        self._running = running
        self.specs: Specs = {spec.name: self._keep_withdrawals(spec) for spec in wanted}

    def _keep_withdrawals(self, spec: ServiceSpec) -> ServiceSpec:
        """Return the spec without the addresses, users, open paths and passwords that were withdrawn since."""
        live_routes = _by_address(routes_of(self._running, spec.name))
        routes: list[Route] = []
        for route in spec.domains:
            merged = route
            if live := live_routes.get(route.address):
                merged = _merge_lists(route, live, base=route, if_disjoint=route)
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

    def adds_port(self, service: str, port: PortConfig) -> bool:
        return False


class _Commit:
    """A deploy from git. It asks for its differences from the commit before it, and for nothing else."""

    def __init__(
        self, running: Specs, wanted: Sequence[ServiceSpec], previous: Specs, untouched: Specs
    ) -> None:
        self._running = running
        self._previous = previous
        self.specs: Specs = {spec.name: self._keep_withdrawals(spec) for spec in wanted}
        self._before = {**untouched, **previous}
        self._after = {**untouched, **self.specs}
        self._lowered = {
            (opening.address, opening.guard) for opening in find_openings(self._before, self._after)
        }

    def _keep_withdrawals(self, spec: ServiceSpec) -> ServiceSpec:
        """Return the spec without the addresses, users and open paths that were withdrawn outside git."""
        live_routes = _by_address(routes_of(self._running, spec.name))
        previous_routes = _by_address(routes_of(self._previous, spec.name))
        routes: list[Route] = []
        for route in spec.domains:
            merged = route
            if live := live_routes.get(route.address):
                base = previous_routes.get(
                    route.address, Route(host=route.host)
                )  # all of a new route's entries are new
                merged = _merge_lists(route, live, base=base, if_disjoint=live)
            routes.append(merged)
        return replace(spec, domains=tuple(routes))

    def may_open(self, opening: Opening) -> bool:
        """Return whether the commit asks for the opening: it lowers that guard, or gives it a new value."""
        if not self._previous:
            return False  # there is nothing to compare it with
        if (opening.address, opening.guard) in self._lowered:
            return True
        if opening.old.address != opening.new.address:
            return False  # a new value for `/` says nothing about a stricter `/admin`
        value = _read_guard(self._after, opening)
        return bool(value) and value != _read_guard(self._before, opening)

    def adds_port(self, service: str, port: PortConfig) -> bool:
        return service in self._previous and port not in self._previous[service].endpoint.ports


def _by_address(routes: Sequence[Route]) -> dict[str, Route]:
    return {route.address: route for route in routes}


def _read_guard(specs: Specs, opening: Opening) -> str | tuple[str, ...] | None:
    """Return the value of the opening's guard in `specs`, or None if its service lacks that route there."""
    route = _by_address(routes_of(specs, opening.service)).get(opening.new.address)
    return getattr(route, opening.guard) if route else None


def _merge_lists(route: Route, live: Route, *, base: Route, if_disjoint: Route) -> Route:
    """Return the route with only the list entries that `live` admits too, and those that are new since `base`.

    An empty `sign_in` or `allow` would admit everyone, so the list of `if_disjoint` takes its place."""
    if route.sign_in and live.sign_in:
        paths = _merge_entries(route.open_paths, live.open_paths, base.open_paths, is_below)
        users = _merge_entries(route.sign_in, live.sign_in, base.sign_in, is_admitted)
        route = replace(route, open_paths=paths, sign_in=users or if_disjoint.sign_in)
    if route.allow and live.allow:
        networks = _merge_entries(route.allow, live.allow, base.allow, is_within)
        route = replace(route, allow=networks or if_disjoint.allow)
    return route


def _merge_entries(
    wanted: Sequence[str], live: Sequence[str], base: Sequence[str], covers: Covers
) -> tuple[str, ...]:
    added = {entry for entry in wanted if not covers(entry, base)}
    return intersect(wanted, live, covers, exempt=added)


def _close_openings(change: _Rollback | _Commit, running: Specs, untouched: Specs) -> Specs:
    """Return the change's services, with routes that close each opening that it may not make."""
    specs = dict(change.specs)
    wanted_addresses = {route.address for route in all_routes(change.specs)}
    handled: list[Opening] = []
    while True:
        # One at a time, because a kept route changes where other requests go.
        openings = find_openings(running, {**untouched, **specs})
        opening = next((opening for opening in openings if opening not in handled), None)
        if opening is None:
            return specs
        handled.append(opening)
        if change.may_open(opening):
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


def _drop_bypasses(change: _Rollback | _Commit, running: Specs, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec without the ports that would newly bypass its guards, except those that a commit adds."""
    if not any(map(list_guards, routes_of(running, spec.name))):
        return spec
    live_ports = running[spec.name].endpoint.ports
    live_targets = {port.target_port for port in live_ports}
    live_published = {port.published_port for port in live_ports if port.published_port}
    dropped: list[PortConfig] = []
    for port, _ in find_bypasses(spec):
        if port.target_port in live_targets:
            continue  # this bypass exists already
        if port.published_port in live_published:
            continue  # the port has only been led elsewhere, so nobody has closed it
        if not change.adds_port(spec.name, port):
            dropped.append(port)
    ports = tuple(port for port in spec.endpoint.ports if port not in dropped)
    return replace(spec, endpoint=replace(spec.endpoint, ports=ports))
