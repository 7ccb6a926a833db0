"""Finds the routes that a proxy chooses for a request."""

from collections import defaultdict
from collections.abc import Iterable

from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.specs import Route

MAX_NEW_ADDRESSES = 20
"""The most new addresses of one change that old tasks may serve. Each is compared with every old route."""


def prefix_of(path: str) -> str:
    """Return the text that a path's requests start with: `/api/` for `/api`, and `/api` for `/api*`."""
    return f"{path.rstrip('/')}/".removesuffix("*/")


def list_prefixes(route: Route) -> list[str]:
    """Return the prefixes at which the route's answer to a stranger can change."""
    return [prefix_of(path) for path in (route.path, *route.open_paths)]


def is_below(path: str, parents: Iterable[str]) -> bool:
    """Return whether one of `parents` matches all requests that `path` matches."""
    return any(prefix_of(path).startswith(prefix_of(parent)) for parent in parents)


def match_routes(routes: Iterable[Route], host: str, prefix: str) -> list[Route]:
    """Return the routes that the proxy may choose. After a rollback, two services can have one address."""

    def rank(route: Route) -> tuple[bool, int]:
        """An exact host beats a wildcard, and then the longest path wins."""
        return route.host == host, len(prefix_of(route.path))

    hosts = host, wildcard_for(host)
    matching = [route for route in routes if route.host in hosts and prefix.startswith(prefix_of(route.path))]
    best = max(map(rank, matching), default=None)
    return [route for route in matching if rank(route) == best]


class RouteIndex:
    """Finds routes by host, so that a comparison does not grow with the square of the cluster's domains."""

    def __init__(self, routes: Iterable[Route]) -> None:
        self._by_host = defaultdict[str, list[Route]](list)
        self._by_wildcard = defaultdict[str, list[Route]](list)
        for route in routes:
            self._by_host[route.host].append(route)
            self._by_wildcard[wildcard_for(route.host)].append(route)

    def overlapping(self, host: str) -> list[Route]:
        """Return the routes that share requests with this host or wildcard."""
        wildcard = wildcard_for(host)
        if host == wildcard:
            return self._by_wildcard[wildcard]
        return [*self._by_host[host], *self._by_host[wildcard]]

    def match(self, host: str, prefix: str) -> list[Route]:
        return match_routes(self.overlapping(host), host, prefix)
