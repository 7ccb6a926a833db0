"""The group `pyswarm image`, and the choice of nodes that its commands share."""

import click

from cli.completers import complete
from cli.lazy import Entry, LazyGroup
from pyswarm.errors import Invalid
from pyswarm.plumbing.printable import plain_lines
from pyswarm.remote import node_client
lazy from pyswarm.client import Client

ONE_PLATFORM = "a node stores images only for its own platform"

node_option = click.option(
    "--node",
    default="",
    shell_complete=complete("node"),
    help="Node to run on (default: the manager's node).",
)
all_nodes_option = click.option("--all-nodes", is_flag=True, help="Run on every node.")


@click.group(
    cls=LazyGroup,
    entries={
        "build": Entry("cli.commands.image_build:build", "Build an image from a Dockerfile"),
        "history": Entry("cli.commands.image_files:history", "Show the history of an image"),
        "import": Entry("cli.commands.image_files:import_image", "Create an image from a tarball"),
        "inspect": Entry(
            "cli.commands.image_store:inspect", "Display detailed information on one or more images"
        ),
        "load": Entry("cli.commands.image_files:load", "Load an image from a tar archive or stdin"),
        "ls": Entry("cli.commands.image_store:list_images", "List images"),
        "prune": Entry("cli.commands.image_store:prune", "Remove unused images"),
        "pull": Entry("cli.commands.image_store:pull", "Download an image from a registry"),
        "push": Entry("cli.commands.image_store:push", "Upload an image to a registry"),
        "rm": Entry("cli.commands.image_store:remove", "Remove one or more images"),
        "save": Entry("cli.commands.image_files:save", "Save images to a tar archive"),
        "tag": Entry("cli.commands.image_store:tag", "Create a tag TARGET_IMAGE that refers to SOURCE_IMAGE"),
    },
)
def image() -> None:
    """Manage images on the nodes."""


async def targets(client: Client, node: str, all_nodes: bool) -> list[tuple[str, str]]:
    """Return (id, display name) for each node that --node or --all-nodes selects.

    The name is "" without --all-nodes.
    """
    if all_nodes and node:
        raise Invalid("--node and --all-nodes cannot be used together")
    if not all_nodes:
        return [(await node_client.chosen(client, node), "")]
    return [(each.id, each.description.hostname) for each in await node_client.ready(client)]


def progress_printer(name: str) -> node_client.ProgressCallback:
    def print_line(text: str) -> None:
        prefix = f"{name}: " if name else ""
        click.echo("\n".join(prefix + line for line in plain_lines(text) or [""]), err=True)

    return print_line
