"""Migrations of tasks."""

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.tasks.route_ports import resolve_routes
from pyswarm.rules.tasks.states import alive
from pyswarm.rules.tasks.stopping import configured_grace_period
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import Route

_KILLED = 137
"""The exit code of a process that SIGKILL has ended."""


def record_routes(old: OldState) -> Iterator[Task]:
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


def record_kills(old: OldState) -> Iterator[Task]:
    """Before 0.9.0, only its exit code showed that a task had outlasted its grace period."""
    for task in old.view.tasks():
        status = task.status
        is_meant = task.spec.container.stop_signal.upper() in ("SIGKILL", "KILL", "9")
        is_killed = status.exit_code == _KILLED and not status.oom_killed and not is_meant
        if status.state == TaskState.SHUTDOWN and status.killed_after is None and is_killed:
            yield replace(task, status=replace(status, killed_after=configured_grace_period(task.spec)))
