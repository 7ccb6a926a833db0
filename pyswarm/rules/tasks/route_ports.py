"""Decides which container ports a service's routes lead to. Does no I/O."""

from collections.abc import Iterable
from dataclasses import replace

from pyswarm.objects import Task
from pyswarm.rules.tasks.states import running_since
from pyswarm.specs import Route, ServiceSpec

_DEFAULT_PORT = 80
_NOT_HTTP = frozenset(
    (
        *(21, 22, 23, 2222),  # FTP, SSH and Telnet
        *(25, 110, 143, 465, 587, 993, 995, 1025, 1110),  # mail
        *(53, 389, 445, 636, 853),  # DNS, LDAP and SMB
        *(1433, 1521, 3306, 5432, 6379, 11211, 27017),  # databases
        *(1883, 4222, 4369, 5671, 5672, 8883),  # message brokers
    )
)


def first_http(ports: Iterable[int]) -> int:
    """Return the first port that is not well known for another protocol, or 0."""
    return next((port for port in ports if port not in _NOT_HTTP), 0)


def published_port(spec: ServiceSpec) -> int:
    """Return the container port of the first published TCP port that may serve HTTP, or 0."""
    return first_http(port.target_port for port in spec.endpoint.ports if port.protocol == "tcp")


def image_port(task: Task) -> int:
    """Return the lowest port that the task's image exposes and that may serve HTTP, or else 80."""
    return first_http(task.status.image_ports) or _DEFAULT_PORT


def resolve_routes(spec: ServiceSpec) -> tuple[Route, ...]:
    """Return `Task.routes` for an up-to-date task. Port 0 is the image's. Omits headers, which may be secret."""
    return tuple(
        replace(route, port=route.port or published_port(spec), request_headers={}, response_headers={})
        for route in spec.domains
        if not route.redirect
    )


def of_spec(spec: ServiceSpec) -> tuple[int, ...]:
    """Return `Task.route_ports` for a new task."""
    return tuple(sorted({route.port or published_port(spec) for route in spec.domains if not route.redirect}))


def of_task(task: Task) -> frozenset[int]:
    """Return the ports that a prepared task must open before it is RUNNING."""
    return frozenset(port or image_port(task) for port in task.route_ports)


def tls_of_spec(spec: ServiceSpec) -> tuple[int, ...]:
    """Return `Task.tls_ports` for a new task."""
    routes = (route for route in spec.domains if route.protocol == "https" and not route.redirect)
    return tuple(sorted({route.port or published_port(spec) for route in routes}))


def tls_of_task(task: Task) -> frozenset[int]:
    return frozenset(port or image_port(task) for port in task.tls_ports)


def match(task: Task, spec: ServiceSpec) -> bool:
    """Return whether the task has opened all ports of the routes in `spec`, or is waiting for exactly those.
    They must also agree on which ports use TLS.

    A task that was created without route ports matches any ports without TLS."""
    if not task.route_ports:
        return not tls_of_spec(spec)
    wanted = frozenset(port or image_port(task) for port in of_spec(spec))
    if tls_of_task(task) & wanted != frozenset(port or image_port(task) for port in tls_of_spec(spec)):
        return False
    return wanted <= of_task(task) if running_since(task) else wanted == of_task(task)
