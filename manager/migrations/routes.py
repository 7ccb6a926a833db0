"""Migrations of routes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.objects import Service, Task
from pyswarm.rules.route_ports import resolve_routes
from pyswarm.rules.tasks import alive
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import Route


def record_task_routes(old: OldState) -> Iterator[Task]:
    """Up to 0.6.0, a task recorded only its routes' ports. The control loop renews those of up-to-date tasks."""
    for service in old.view.services_with_domains():
        for task in old.view.tasks_of_service(service.id):
            if (
                task.route_ports
                and not task.routes
                and alive(task.status.state)
                and not up_to_date(service, task)
            ):
                yield replace(task, routes=tuple(_infer_routes(service, task)))


def _infer_routes(service: Service, task: Task) -> Iterator[Route]:
    for route in resolve_routes(service.previous_spec or service.spec) or resolve_routes(service.spec):
        port = task.route_ports[0] if len(task.route_ports) == 1 else route.port
        plain = "http" if route.protocol == "https" else route.protocol
        yield replace(route, port=port, protocol="https" if port in task.tls_ports else plain)
