"""The commands `pyswarm image history`, `save`, `load` and `import`. They list an image's layers, and write images to
tar archives or read them from such archives."""

import sys
from collections.abc import Generator, Mapping, Sequence
from contextlib import aclosing, contextmanager, nullcontext
from pathlib import Path
from typing import IO, Any

import click

from cli.app import connected, current_app, format_option, no_trunc_option, quiet_option
from cli.commands.image import ONE_PLATFORM, all_nodes_option, node_option, targets
from cli.completers import complete_images
from cli.lazy import GoCommand, ignored_option, unsupported_option
from cli.output.status_line import show_transfer
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from deployer.builds import context_archive
from pyswarm.api.node_commands import ImageHistory, ImportImage, LoadImages, ReadFiles, SaveImages
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct, Time
from pyswarm.errors import Invalid
from pyswarm.host import durable
from pyswarm.plumbing.clock import rfc3339
from pyswarm.remote import node_client
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("ID", "CreatedSince", "CreatedBy", "Size", "Comment"),
    others=("CreatedAt",),
    headers={"ID": "IMAGE", "CreatedSince": "CREATED"},
)
COMMAND_WIDTH = 45


@click.command(cls=GoCommand)
@click.argument("name", metavar="IMAGE", shell_complete=complete_images())
@format_option
@click.option(
    "-H",
    "--human/--no-human",
    "readable",
    default=True,
    help="Print sizes and dates in human-readable format.",
)
@no_trunc_option
@unsupported_option("--platform", why=ONE_PLATFORM)
@quiet_option("Only show image IDs.")
@node_option
@connected
async def history(
    client: Client, name: str, format: str, readable: bool, no_trunc: bool, quiet: bool, node: str
) -> None:
    """Show the history of an image."""
    steps = await node_client.ask(
        client, ImageHistory(name=name), node=await node_client.chosen(client, node)
    )
    shown = [_row(step, current_app().now(), readable, no_trunc) for step in steps]
    click.echo(formatted(shown, LAYOUT, format, quiet), nl=False)


def _row(step: Mapping[str, Any], now: float, readable: bool, full: bool) -> Struct:
    command = " ".join(str(step["CreatedBy"]).split())
    created = step["Created"]
    identifier = str(step["Id"])
    return row(
        ID=identifier if full else human.short(identifier.removeprefix("sha256:")),
        CreatedAt=Time(rfc3339(created)).shown(),
        CreatedSince=human.ago(created, now) if readable else rfc3339(created),
        CreatedBy=command if full else human.ellipsis(command, COMMAND_WIDTH),
        Size=human.decimal_size(step["Size"]) if readable else str(step["Size"]),
        Comment=step["Comment"],
    )


@click.command(cls=GoCommand)
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...", shell_complete=complete_images())
@click.option("-o", "--output", type=click.Path(dir_okay=False), help="Write to a file, instead of stdout.")
@unsupported_option("--platform", why=ONE_PLATFORM)
@node_option
@connected
async def save(client: Client, names: tuple[str, ...], output: str | None, node: str) -> None:
    """Save one or more images to a tar archive in Docker's format."""
    target = await node_client.chosen(client, node)
    await save_archive(client, SaveImages(references=names), target, output)


async def save_archive(
    client: Client, request: SaveImages | ReadFiles, node: str, output: str | None
) -> None:
    """Write the archive with which a node answers to the file `output`, or else to standard output."""
    if output is None and sys.stdout.isatty():
        raise Invalid("cannot write an archive to a terminal: use --output or redirect")
    with _output(output) as file, show_transfer("Saving:") as meter:
        async with aclosing(node_client.pieces(client, request, node=node)) as pieces:
            async for piece in meter.count(pieces):
                file.write(piece)


@contextmanager
def _output(path: str | None) -> Generator[IO[bytes]]:
    """Open standard output, or a file that gets its final name only when it is complete."""
    if path is None:
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    with durable.replacing(Path(path), 0o666) as temporary, temporary.open("wb") as file:
        yield file


@contextmanager
def _input(path: str | None) -> Generator[IO[bytes]]:
    if path is None:
        yield sys.stdin.buffer
        return
    with open(path, "rb") as file:
        yield file


@click.command(cls=GoCommand)
@click.option(
    "-i", "--input", type=click.Path(exists=True, dir_okay=False), help="Read from a file instead of stdin."
)
@unsupported_option("--platform", why=ONE_PLATFORM)
@ignored_option("-q", "--quiet")
@node_option
@all_nodes_option
@connected
async def load(client: Client, input: str | None, node: str, all_nodes: bool) -> None:
    """Load images from a tar archive in Docker's format, or from standard input."""
    if input is None and sys.stdin.isatty():
        raise Invalid("requested load from stdin, but stdin is a terminal: use --input or redirect")
    where = await targets(client, node, all_nodes)
    if input is None and len(where) > 1:
        raise Invalid("standard input can be read only once: --all-nodes needs --input")
    for node_id, name in where:
        with _input(input) as file, show_transfer("Loading:") as meter:
            response = await node_client.ask(
                client, LoadImages(), node=node_id, data=meter.count(context_archive.read_chunks(file))
            )
        _print_loaded(response["loaded"], name)


def _print_loaded(names: Sequence[str], node: str) -> None:
    for each in names:
        label = "Loaded image ID" if each.startswith("sha256:") else "Loaded image"
        click.echo(f"{node}: {label}: {each}" if node else f"{label}: {each}")


@click.command(cls=GoCommand)
@click.argument("source", metavar="file|URL|-")
@click.argument("name", required=False, default="", metavar="[REPOSITORY[:TAG]]")
@click.option("-c", "--change", multiple=True, help="Apply Dockerfile instruction to the created image.")
@click.option("-m", "--message", default="", help="Set commit message for imported image.")
@unsupported_option("--platform", why=ONE_PLATFORM)
@node_option
@connected
async def import_image(
    client: Client, source: str, name: str, change: tuple[str, ...], message: str, node: str
) -> None:
    """Import the contents from a tarball (a root file system) to create an image."""
    remote = source.startswith(("http://", "https://"))
    request = ImportImage(
        source=source if remote else "-",
        name=values.tagged(name) if name else "",
        message=message or f"Imported from {source}",
        changes=change,
    )
    target = await node_client.chosen(client, node)
    with (
        nullcontext() if remote else _input(None if source == "-" else source) as file,
        show_transfer("Importing:") as meter,
    ):
        data = meter.count(context_archive.read_chunks(file)) if file is not None else None
        image_id = await node_client.ask(client, request, node=target, data=data)
    click.echo(f"sha256:{image_id['id']}")
