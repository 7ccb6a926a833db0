"""`pyswarm compose cp`: copies files between a container and this machine."""

import click

from cli.compose.scope import ComposeCommand, in_project, note
from cli.containers.copy import Copier, parse
from deployer.projects.containers import Container as Replica
from deployer.projects.containers import containers, stage
from deployer.projects.scope import Scope
from engine_api.containers.view import Container
from pyswarm.errors import NotFound
from pyswarm.objects import Task, TaskState


def _with_files(scope: Scope, service: str, index: int, *, one_offs: bool) -> list[Replica]:
    """Return the service's containers that have files, running ones first. Raises NotFound if there is none."""
    members = containers(scope.observed.chosen([service], one_offs=one_offs and not index), scope.tasks)
    selected = [container for container in members if index in (0, container.task.slot)]
    running = [container for container in selected if container.is_running]
    stopped = [container for container in selected if _has_kept_files(container.task)]
    try:
        return running + stopped or [scope.observed.running(service, index)]
    except NotFound as error:
        raise NotFound(f"{error}: start it first") from None


def _has_kept_files(task: Task) -> bool:
    is_kept = bool(task.replica_container) and task.desired_state < TaskState.REMOVE
    return is_kept and stage(task) == "exited"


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
    targets = _with_files(scope, service, index, one_offs=everything and into)
    if index or not into:
        targets = targets[:1]
    if local_path == "-" and len(targets) > 1:
        note(f"standard input can be read only once, so only {targets[0].name} gets it: choose with --index")
        targets = targets[:1]
    for container in targets:
        if not scope.begin(container.name, f"Copying {source} to {target}"):
            continue
        copier = Copier(scope.client, Container(task=container.task), archive, follow_link)
        if into:
            await copier.upload(local_path, container_path)
        else:
            await copier.download(container_path, local_path)
        scope.report("Container", container.name, f"Copied {source} to {target}")
