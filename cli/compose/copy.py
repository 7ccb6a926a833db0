"""`pyswarm compose cp`: copies files between a container and this machine."""

from __future__ import annotations

import click

from cli.compose.files import settings
from cli.compose.session import ComposeCommand, Scope, in_project, report_step
from cli.compose.state import containers
from cli.containers.copy import Copier, parse
from engine_api.containers.view import Container
from pyswarm.objects import Task


@click.command(cls=ComposeCommand)
@click.option("--all", "everything", is_flag=True, help="Copy into all containers of the service.")
@click.option("-a", "--archive", is_flag=True, help="Archive mode (copy all uid/gid information).")
@click.option("-L", "--follow-link", is_flag=True, help="Always follow a symbolic link in SRC_PATH.")
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.argument("source", metavar="[SERVICE:]SRC_PATH|-")
@click.argument("target", metavar="[SERVICE:]DEST_PATH|-")
@in_project(guarded=False)
async def cp(
    scope: Scope, everything: bool, archive: bool, follow_link: bool, index: int, source: str, target: str
) -> None:
    """Copy files/folders between a service container and the local filesystem."""
    service, container_path, local_path, into = parse(source, target)
    report_step("Service", service, f"Copying {source} to {target}")
    tasks = _targets(scope, service, index, everything and into)
    if settings().dry_run:
        return
    for task in tasks:
        copier = Copier(scope.client, Container(task=task), archive, follow_link)
        await (
            copier.upload(local_path, container_path) if into else copier.download(container_path, local_path)
        )


def _targets(scope: Scope, service: str, index: int, all_replicas: bool) -> list[Task]:
    if not all_replicas:
        return [scope.running(service, index)]
    found = containers(scope.chosen([service], one_offs=True), scope.tasks)
    return [each.task for each in found if each.is_running]
