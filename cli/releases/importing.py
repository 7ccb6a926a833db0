"""`pyswarm stack import`: prints a file that was written for another tool as an ordinary Compose file."""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, TypedDict

import click

from cli.app import is_terminal
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.reply import wants_json
from pyswarm.errors import Invalid
from pyswarm.host import user_files
lazy from compose.importing.conversion import import_file
lazy from compose.read import MAX_BYTES, decode_yaml


class Imported(TypedDict):
    compose_file: str


@click.command("import", cls=OwnCommand)
@click.argument("file", type=click.File("rb"))
@click.option(
    "--domain",
    "domains",
    multiple=True,
    metavar="[NAME=]HOST",
    help="Host name of a Coolify template's app, or with NAME= of its address SERVICE_URL_NAME.",
)
def import_(file: BinaryIO, domains: tuple[str, ...]) -> Result[Imported]:
    """Convert Traefik labels or a Coolify template to an ordinary Compose file.

    Prints the new file, and lists on standard error what was not converted. FILE may be - for standard input.
    Needs no cluster.
    """
    name = getattr(file, "name", "<stdin>")
    source = decode_yaml(user_files.read_stream(file, name, MAX_BYTES), name)
    imported = import_file(source, domains, partial(read_beside, Path(source.name)))
    if not wants_json():
        click.echo(imported.text if is_terminal() else imported.text.encode(), nl=False)
    return Result(data=Imported(compose_file=imported.text), notes=[str(note) for note in imported.notes])


def read_beside(file: Path, relative: str) -> bytes | None:
    """Return a file beside the Compose file, or None if it cannot be read."""
    path = file.parent / relative
    with suppress(OSError, ValueError, Invalid):
        if path.is_file():
            return user_files.read(path, MAX_BYTES)
    return None
