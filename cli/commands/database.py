"""`pyswarm database`: commands for the database server that a service runs."""

import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, TypedDict

import click

from cli.app import connected, warn
from cli.backups.selection import at_option, selected_backup
from cli.completers import complete
from cli.lazy import Entry, LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.status_line import show_transfer
from cli.project import SERVICE, name_argument
from cli.reply import check_not_stdout
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.host import durable
from pyswarm.operations.databases.dump import dump_database, extract_dump
from pyswarm.operations.databases.tools import find_database
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.backups.reference import LATEST
from pyswarm.rules.data import engines
lazy from pyswarm.client import Client


@click.group(
    cls=LazyGroup,
    entries={
        "load": Entry(
            "cli.commands.database_load:load",
            "Replace all databases of a PostgreSQL, MySQL, MariaDB or MongoDB service with a dump",
        ),
        "upgrade": Entry(
            "cli.releases.database_upgrade:upgrade",
            "Move a database to the major version that its Compose file now names",
        ),
    },
)
def database() -> None:
    """Dump, load and upgrade databases."""


class Dump(TypedDict):
    service: str
    file: str


class NewDump(Dump):
    size: int
    has_roles: bool


class SavedDump(Dump):
    restore_point: str
    time: str


@database.command(cls=OwnCommand)
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@click.option("-o", "--output", default="-", metavar="FILE", help="Write to a file, instead of STDOUT.")
@click.option("--snapshot", metavar="ID", help="Get the dump from this backup, or from the `latest`.")
@at_option
@click.option(
    "--app-only",
    is_flag=True,
    help="Dump only the databases of MySQL's or MariaDB's app user, which needs no root password.",
)
@connected
async def dump(
    client: Client, name: str, output: str, snapshot: str | None, at: str | None, app_only: bool
) -> Result[NewDump] | Result[SavedDump]:
    """Dump all databases and roles of a PostgreSQL, MySQL, MariaDB or MongoDB service, or its SQLite file.

    The service keeps running. The tools in its own image make the dump, with the credentials in its variables.
    SQLite needs no tools: its dump is a consistent copy of the file.

    With --snapshot or --at, the dump comes from a backup of a service that has `x-pyswarm: {dump: true}`."""
    check_not_stdout(output, "--output")
    if output == "-" and sys.stdout.isatty():
        raise Invalid("refusing to write a dump to a terminal: use -o FILE, or redirect the output")
    if snapshot is not None or at is not None:
        if app_only:
            raise click.UsageError(
                "--app-only makes a new dump, and cannot be combined with --snapshot or --at"
            )
        reference = selected_backup(LATEST if snapshot is None else snapshot, at)
        with _writing(output, f"reading the dump of {name}") as write:
            backup = await extract_dump(client, name, reference, write)
        time = f"{rfc3339(backup['time'])[:19]}Z"
        saved = SavedDump(service=name, file=output, restore_point=backup["id"], time=time)
        return Result(data=saved, notes=[f"the dump is from backup {backup['id'][:8]} of {time}"])
    source = await find_database(client, name, with_sqlite=True)
    with _writing(output, f"dumping {source.name}") as write:
        dumped = await dump_database(client, source, write, app_only=app_only)
    if not dumped["has_roles"]:
        warn("the dump has no accounts, and only the databases of the app's user")
    size = human.decimal_size(dumped["size"])
    return Result(
        f"Dumped {source.name} ({engines.describe(source.files)}) to {output}: {size}",
        NewDump(service=source.name, file=output, size=dumped["size"], has_roles=dumped["has_roles"]),
        text="" if output == "-" else None,  # the message would become part of the dump
    )


@contextmanager
def _writing(output: str, step: str) -> Generator[Callable[[bytes], None]]:
    """Provide a function that writes a chunk to the output and shows the progress."""
    with _opened(output) as file, show_transfer(step) as meter:
        size = 0

        def write(chunk: bytes) -> None:
            nonlocal size
            file.write(chunk)
            size += len(chunk)
            meter.update(size)

        yield write
        file.flush()


@contextmanager
def _opened(output: str) -> Generator[IO[bytes]]:
    """Provide the output. A regular file gets its name only once it is complete, and only its owner can read it."""
    path = Path(output)
    if output == "-":
        yield sys.stdout.buffer
    elif path.exists() and not path.is_file():  # a device or a named pipe
        with path.open("wb") as file:
            yield file
    else:
        with durable.replacing(path.resolve()) as temporary, temporary.open("wb") as file:
            yield file
