"""`pyswarm stack restart`: replaces the tasks of a stack's services without changing their settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from cli.app import connected, warn
from cli.commands.service import converge
from cli.lazy import GoCommand
from cli.output.inspection import Failures
from cli.parsing.parameters import DURATION
from cli.project import complete_stack_services, stack_argument
from cli.releases.services import find_services
from pyswarm.errors import Invalid
from pyswarm.objects import Service, TaskState
from pyswarm.rules.tasks import age_order, by_slot, is_job

if TYPE_CHECKING:
    from pyswarm.client import Client


@click.command(cls=GoCommand)
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the services to converge.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@stack_argument(following="service")
@click.argument("names", nargs=-1, metavar="[SERVICE...]", shell_complete=complete_stack_services)
@connected
async def restart(client: Client, name: str, names: tuple[str, ...], **options: Any) -> None:
    """Restart a stack's services with a rolling update, and wait for them.

    Images and settings stay the same, so no revision is recorded. Jobs, and services that have run to completion, are
    not run again.
    """
    services: list[Service] = []
    for service in await find_services(client, name, names):
        if not await _runs_once(client, service):
            services.append(service)
        elif names:
            raise Invalid(
                f"{service.spec.name} is a job or has completed: run it again with "
                f"`pyswarm stack run {name} {service.spec.name}`"
            )
        else:
            warn(f"Skipping {service.spec.name}, which is a job or has completed")
    failures = Failures()
    restarted: list[str] = []
    for service in services:
        with failures.collect(service.spec.name):
            await client.amend(service, lambda spec: spec, force=True)
            restarted.append(service.id)
            click.echo(f"Restarting service {service.spec.name}")
    if restarted:
        await converge(client, restarted, options)
    failures.finish()


async def _runs_once(client: Client, service: Service) -> bool:
    """Return whether the service is a job, or acts as one: its tasks have succeeded and are not restarted."""
    if is_job(service):
        return True
    if service.spec.task.restart.condition == "any":
        return False
    latest = [max(slot, key=age_order) for slot in by_slot(await client.tasks([("service", service.id)]))]
    return bool(latest) and all(task.status.state == TaskState.COMPLETE for task in latest)
