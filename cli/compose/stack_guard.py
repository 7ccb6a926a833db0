"""Keeps `pyswarm compose` from changing a deployed stack that has the project's name.

A stack and a Compose project share their service names, so `compose up` would move the stack to one node with Docker
Compose's settings, and record no revision to roll back to."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from cli.app import warn
from cli.compose.files import settings
from pyswarm.errors import Conflict

if TYPE_CHECKING:
    from pyswarm.objects import Service, Task

_UPDATE = "Update it with: pyswarm stack deploy -p {stack}"
_REMOVE = "Remove it with: pyswarm stack rm {stack}"
_STOP = "Stop a service with: pyswarm service scale {stack}_SERVICE=0"
_SCALE = "Scale a service with: pyswarm service scale {stack}_SERVICE=NUMBER"
_ADVICE = {
    "down": _REMOVE,
    "wait": _REMOVE,
    "rm": "Remove a service with: pyswarm service rm {stack}_SERVICE",
    "stop": _STOP,
    "kill": _STOP,
    "pause": _STOP,
    "scale": _SCALE,
    "unpause": "Unpause a container with: pyswarm unpause CONTAINER",
    "restart": "Restart it with: pyswarm stack restart {stack}",
    "run": "Add --no-deps to leave its services alone, or use: pyswarm stack run",
}
"""What to do with a stack instead of each `compose` command. The others get `_UPDATE`."""


def _allow(ctx: click.Context, param: click.Parameter, value: bool) -> None:
    del ctx, param
    settings().allow_stack = value


allow_stack_option = click.option(
    "--allow-stack",
    is_flag=True,
    envvar="PYSWARM_COMPOSE_ALLOW_STACK",
    expose_value=False,
    callback=_allow,
    help="Proceed even if the project is deployed as a stack.",
)


def stack_services(services: Sequence[Service]) -> set[str]:
    """Return the ids of those services of a project that belong to a stack."""
    from pyswarm.docker.labels import PROJECT_LABEL
    from pyswarm.workloads import ONE_OFF, RUN, workload_of

    # `compose` and `migrate` set the project label on a project's services. A stack may have it on containers only.
    return {
        service.id
        for service in services
        if workload_of(service.spec) not in (RUN, ONE_OFF) and PROJECT_LABEL not in service.spec.labels
    }


def check(name: str, services: Sequence[Service], tasks: Sequence[Task]) -> None:
    """Raise Conflict if any of the services of project `name` belongs to a stack. With --allow-stack, only warn."""
    from pyswarm.objects import alive

    ids = stack_services(services)
    if not ids:
        return
    nodes = {task.node_id for task in tasks if task.service_id in ids and alive(task.status.state)} - {""}
    where = f" on {len(nodes)} node{'' if len(nodes) == 1 else 's'}" if nodes else ""
    command = click.get_current_context().command.name or ""
    if settings().allow_stack:
        warn(f"warning: {name} is a stack{where}: `compose {command}` changes it, and records no revision")
        return
    raise Conflict(
        f"{name} is a stack{where}. {_ADVICE.get(command, _UPDATE).format(stack=name)}\n"
        f"To treat it as a Compose project on one node anyway: pyswarm compose {command} --allow-stack"
    )
