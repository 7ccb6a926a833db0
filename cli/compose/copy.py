"""`pyswarm compose cp`: copies files between a container and this machine."""

from __future__ import annotations

import click

from cli.compose.files import settings
from cli.compose.session import ComposeCommand, Scope, in_project, note, report_step
from cli.compose.state import containers
from cli.containers.copy import Copier, parse
from engine_api.containers.view import Container


@click.command(cls=ComposeCommand)
@click.option("--all", "everything", is_flag=True, help="Also copy into the containers of `run`.")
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
    targets = [scope.running(service, index)]
    if into and not index:
        members = containers(scope.chosen([service], one_offs=everything), scope.tasks)
        targets = [container for container in members if container.is_running] or targets
    if local_path == "-" and len(targets) > 1:
        note(f"standard input can be read only once, so only {targets[0].name} gets it: choose with --index")
        targets = targets[:1]
    for container in targets:
        report_step("Container", container.name, f"Copying {source} to {target}")
        if settings().dry_run:
            continue
        copier = Copier(scope.client, Container(task=container.task), archive, follow_link)
        if into:
            await copier.upload(local_path, container_path)
        else:
            await copier.download(container_path, local_path)
        report_step("Container", container.name, f"Copied {source} to {target}")
