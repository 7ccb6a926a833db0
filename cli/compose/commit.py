"""`pyswarm compose commit|export`: save a container's files as an image or as a tar archive."""

import click

from cli.commands.image_files import save_archive
from cli.compose.scope import ComposeCommand, in_project
from deployer.projects.scope import Scope
from engine_api.containers.commit import config_instructions
from engine_api.containers.view import Container
from pyswarm.api.node_commands import Commit, ReadFiles
from pyswarm.images.references import tagged
from pyswarm.remote import node_client

_index_option = click.option("--index", type=int, default=0, help="The replica to use, if there are several.")


@click.command(cls=ComposeCommand)
@click.option("-a", "--author", default="", help="The image's author.")
@click.option(
    "-c", "--change", "changes", multiple=True, help="A Dockerfile instruction to apply to the image."
)
@_index_option
@click.option("-m", "--message", default="", help="The comment in the image's history.")
@click.option("-p", "--pause/--no-pause", default=True, help="Pause the container while its files are read.")
@click.argument("service")
@click.argument("name", default="", metavar="[REPOSITORY[:TAG]]")
@in_project(guarded=False)
async def commit(
    scope: Scope,
    author: str,
    changes: tuple[str, ...],
    index: int,
    message: str,
    pause: bool,
    service: str,
    name: str,
) -> None:
    """Create an image from a service's running container, on that container's node."""
    replica = scope.observed.running(service, index)
    container = Container(task=replica.task)
    if not scope.begin(replica.name, "Committing"):
        return
    request = Commit(
        **container.reference(),
        name=tagged(name) if name else "",
        author=author,
        comment=message,
        pause=pause,
        instructions=await config_instructions(scope.client, container, {}, changes),
    )
    image = await node_client.ask(scope.client, request, node=container.node)
    scope.report("Container", replica.name, f"Committed as sha256:{image['id']}")


@click.command(cls=ComposeCommand)
@_index_option
@click.option("-o", "--output", type=click.Path(dir_okay=False), help="Write to a file, instead of stdout.")
@click.argument("service")
@in_project(guarded=False)
async def export(scope: Scope, index: int, output: str | None, service: str) -> None:
    """Write the files of a service's running container, without its volumes, as a tar archive."""
    replica = scope.observed.running(service, index)
    container = Container(task=replica.task)
    if not scope.begin(replica.name, "Exporting"):
        return
    request = ReadFiles(**container.reference(), path="/", bare=True)
    await save_archive(scope.client, request, container.node, output)
    scope.report("Container", replica.name, "Exported")
