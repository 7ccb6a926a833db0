"""`pyswarm stack restart`: replaces the tasks of a stack's services without changing their settings."""

from collections.abc import Sequence
from typing import Any, TypedDict

import click

from cli.app import connected, warn
from cli.commands.service import converge
from cli.consent import risk_options
from cli.output.answers import OwnCommand
from cli.output.inspection import finish
from cli.output.results import Result
from cli.parsing.parameters import DURATION
from cli.project import complete_stack_services, stack_argument
from cli.releases.services import find_services
from pyswarm.errors import Invalid, reworded
from pyswarm.operations.events import RestartBegun, RestartEvent, RestartSkipped
from pyswarm.operations.restarting import restart_services, runs_once
lazy from pyswarm.client import Client


class Restarted(TypedDict):
    services: Sequence[str]


@click.command(cls=OwnCommand)
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the services to converge.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@risk_options
@stack_argument(following="service")
@click.argument("names", nargs=-1, metavar="[SERVICE...]", shell_complete=complete_stack_services)
@connected
async def restart(client: Client, name: str, names: tuple[str, ...], **options: Any) -> Result[Restarted]:
    """Restart a stack's services with a rolling update, and wait for them.

    Images and settings stay the same, so no revision is recorded. Jobs, and services that have run to completion, are
    not run again.
    """
    services = await find_services(client, name, names)
    for service in services if names else ():
        if await runs_once(client, service):
            raise Invalid(
                t"{service.spec.name} is a job or has completed: run it again with "
                t"`pyswarm stack run {name} {service.spec.name}`"
            )
    result = await restart_services(client, services, _render)
    if result.restarted:
        await converge(client, [service.id for service in result.restarted], options)
    finish([reworded(error, f"{failed}: {error}") for failed, error in result.failures.items()])
    return Result(data=Restarted(services=[service.spec.name for service in result.restarted]))


def _render(event: RestartEvent) -> None:
    match event:
        case RestartSkipped(service):
            warn(f"Skipping {service.spec.name}, which is a job or has completed")
        case RestartBegun(service):
            click.echo(f"Restarting service {service.spec.name}")
