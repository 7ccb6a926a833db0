"""`pyswarm stack import`: prints a file that was written for another tool as an ordinary Compose file."""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

import click

from cli.app import is_terminal, warn
from cli.lazy import GoCommand
from pyswarm.errors import Invalid
from pyswarm.host import user_files
lazy from compose.importing.conversion import import_file
lazy from compose.read import MAX_BYTES, decode_yaml


@click.command("import", cls=GoCommand)
@click.argument("file", type=click.File("rb"))
@click.option(
    "--domain",
    "domains",
    multiple=True,
    metavar="[NAME=]HOST",
    help="Host name of a Coolify template's app, or with NAME= of its address SERVICE_URL_NAME.",
)
def import_(file: BinaryIO, domains: tuple[str, ...]) -> None:
    """Convert Traefik labels or a Coolify template to an ordinary Compose file.

    Prints the new file, and lists on standard error what was not converted. FILE may be - for standard input.
    Needs no cluster.
    """
    name = getattr(file, "name", "<stdin>")
    source = decode_yaml(user_files.read_stream(file, name, MAX_BYTES), name)
    imported = import_file(source, domains, partial(read_beside, Path(source.name)))
    click.echo(imported.text if is_terminal() else imported.text.encode(), nl=False)
    for note in imported.notes:
        warn(str(note))


def read_beside(file: Path, relative: str) -> bytes | None:
    """Return a file beside the Compose file, or None if it cannot be read."""
    path = file.parent / relative
    with suppress(OSError, ValueError, Invalid):
        if path.is_file():
            return user_files.read(path, MAX_BYTES)
    return None
