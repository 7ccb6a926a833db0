"""Keeps `pyswarm compose` from changing a deployed stack that has the project's name.

A stack and a Compose project share their service names, so `compose up` would move the stack to one node with Docker
Compose's settings, and record no revision to roll back to."""

import click

from cli.app import show_warning
from cli.compose_files import settings
from pyswarm.errors import Conflict
lazy from deployer.projects.containers import stack_services
lazy from deployer.projects.scope import Scope
lazy from pyswarm.objects import alive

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


def refuse_stack(scope: Scope) -> None:
    """Raise Conflict if any of the project's services belongs to a stack. With --allow-stack, only warn."""
    name, ids = scope.name, stack_services(scope.services)
    if not ids:
        return
    nodes = {task.node_id for task in scope.tasks if task.service_id in ids and alive(task.status.state)} - {
        ""
    }
    where = f" on {len(nodes)} node{'' if len(nodes) == 1 else 's'}" if nodes else ""
    command = click.get_current_context().command.name or ""
    if settings().allow_stack:
        show_warning(f"{name} is a stack{where}: `compose {command}` changes it, and records no revision")
        return
    raise Conflict(
        f"{name} is a stack{where}. {_ADVICE.get(command, _UPDATE).format(stack=name)}\n"
        f"To treat it as a Compose project on one node anyway: pyswarm compose {command} --allow-stack"
    )
