"""Repeats `Route.allows_nobody` and `ProxyTarget.closed_routes` in a form that proxies before 0.8.0 obey. They ignore
both fields, and would let the requests through. Does no I/O.

Every node gets both forms, whatever its version: after a downgrade, an older agent starts from the table that the newer
one saved."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pyswarm.objects import ProxyService, ProxyTable, ProxyTarget
from pyswarm.specs import Route

_NO_CLIENT = "0.0.0.0/32"
"""No connection comes from this address."""
_DISCARD_PORT = 9
"""A task refuses connections there, so the proxy tries another task, or answers 503."""


def encode_refusals(table: ProxyTable) -> ProxyTable:
    return replace(table, services=tuple(map(_encode_service, table.services)))


def _encode_service(service: ProxyService) -> ProxyService:
    routes = (
        replace(route, allow=(_NO_CLIENT,)) if route.allows_nobody else route for route in service.routes
    )
    targets = (_encode_target(target, service.routes) for target in service.targets)
    return replace(service, routes=tuple(routes), targets=tuple(targets))


def _encode_target(target: ProxyTarget, routes: Sequence[Route]) -> ProxyTarget:
    if not target.closed_routes:
        return target
    ports = (
        target.port_for(position, route) if target.serves(position) else _DISCARD_PORT
        for position, route in enumerate(routes)
    )
    return replace(target, route_ports=tuple(ports))
