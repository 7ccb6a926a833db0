"""Decides how an outdated task serves its service's current routes during an update. Does no I/O.

The task still listens as its *old* routes say. It should keep serving, but a visitor must not reach a server in it that
was meant for another route, such as an admin page whose port now belongs to the public site."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import islice

from pyswarm.objects import Service, Task
from pyswarm.rules.domains.exposure import (
    MAX_NEW_ADDRESSES,
    RouteIndex,
    add_guards,
    match_routes,
    narrow_route,
)
from pyswarm.rules.tasks.route_ports import image_port, published_port, resolve_routes
from pyswarm.specs import Route


@dataclass(frozen=True, slots=True)
class OutdatedTask:
    """A task's routes and its service's, by address. Each names its port, and none is a redirect."""

    old: Mapping[str, Route]
    current: Mapping[str, Route]

    @classmethod
    def of(cls, service: Service, task: Task) -> OutdatedTask:
        old = {
            route.address: replace(route, port=route.port or image_port(task))
            for route in task.routes or _assume_routes(service)
        }
        default_port = published_port(service.spec) or image_port(task)
        current = {
            route.address: replace(route, port=route.port or default_port)
            for route in service.routes
            if not route.redirect
        }
        return cls(old, current)

    def choose_route(self, address: str) -> Route | None:
        """Return the route whose port and protocol serve a current address, or None if the task must not serve it."""
        route = self.current[address]
        predecessors = self._find_predecessors(route)
        if len({old.port for old in predecessors}) == 1:  # with several ports, any choice would be a guess
            for old in predecessors:
                if not self._bypasses_guard(route, old):
                    return old
        return None  # on this task, the route's own port is closed, or may belong to another server

    def find_stand_ins(self, routes: Iterable[Route]) -> Iterator[Route]:
        """Yield, where possible, a route that serves the same address as the task did before, with the guards of both
        versions."""
        old_routes, current_routes = RouteIndex(self.old.values()), RouteIndex(self.current.values())
        for route in islice(routes, MAX_NEW_ADDRESSES):
            before = old_routes.overlapping(route.host)
            # Wider routes no longer get these requests, so their new guards do not apply.
            after = [
                new
                for new in current_routes.overlapping(route.host)
                if new.host == route.host and new.path.startswith(route.path)
            ]
            for old in match_routes(before, route.host, f"{route.path}/"):
                if narrowed := narrow_route(old, route, before, after):
                    # A task does not record its routes' headers.
                    yield replace(
                        narrowed,
                        request_headers=route.request_headers,
                        response_headers=route.response_headers,
                    )

    def _find_predecessors(self, route: Route) -> list[Route]:
        """Return the old routes that `route` may continue, by the strongest evidence that there is."""
        if route.address in self.old:
            return [self.old[route.address]]
        if len(self.current.keys() - self.old.keys()) > MAX_NEW_ADDRESSES:
            return []
        for find in (self._find_aliases, self._find_by_port, self._find_wider, self._find_renamed):
            if predecessors := [old for old in find(route) if self._may_share_server(route, old)]:
                return predecessors
        return []

    def _may_share_server(self, route: Route, old: Route) -> bool:
        """An address that now has another protocol than `route` leads to another server."""
        successor = self.current.get(old.address)
        return successor is None or successor.protocol == route.protocol

    def _find_aliases(self, route: Route) -> list[Route]:
        """Return the old routes whose addresses now lead to the same port as `route`."""
        aliases = {new.address for new in self.current.values() if new.port == route.port}
        return [old for old in self.old.values() if old.address in aliases]

    def _find_by_port(self, route: Route) -> list[Route]:
        """Return the old routes to the same port that have no guard which `route` lacks."""
        if not _ports(self.old) <= _ports(self.current):
            return []  # the servers were renumbered, so an equal port proves nothing
        return [
            old for old in self.old.values() if old.port == route.port and add_guards(route, old) == route
        ]

    def _find_wider(self, route: Route) -> list[Route]:
        """Return the old routes that got the requests of `route`, if the server would see the same paths."""
        wider = match_routes(self.old.values(), route.host, f"{route.path}/")
        return [old for old in wider if old.stripped_prefix == route.stripped_prefix]

    def _find_renamed(self, route: Route) -> list[Route]:
        """Return the removed routes with the same path on another host."""
        added = [
            new for new in self.current.values() if new.address not in self.old and new.path == route.path
        ]
        if any(new.port != route.port for new in added):
            return []  # a route to another server could equally be the new name
        return [
            old for old in self.old.values() if old.address not in self.current and old.path == route.path
        ]

    def _bypasses_guard(self, route: Route, old: Route) -> bool:
        """Return whether `route`'s visitors would reach a port that neither version of the service opens to them."""
        if (old.address, old.port) == (route.address, route.port):
            return False
        # An edited guard replaces the old one, unless the old port now belongs to another route.
        accepts_edits = old.address == route.address and old.port not in _ports(self.current)
        guards = (old.allow, route.allow), (old.basic_auth, route.basic_auth), (old.sign_in, route.sign_in)
        is_removed = any(before and not after for before, after in guards)
        is_edited = any(before and after and before != after for before, after in guards)
        return is_removed or (is_edited and not accepts_edits)


def _ports(routes: Mapping[str, Route]) -> set[int]:
    return {route.port for route in routes.values()}


def _assume_routes(service: Service) -> Iterator[Route]:
    """Yield routes for a task that predates its service's first domain, and so is not known to serve TLS."""
    for route in resolve_routes(service.previous_spec or service.spec) or resolve_routes(service.spec):
        yield replace(route, protocol="http") if route.protocol == "https" else route
