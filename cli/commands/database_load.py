"""`pyswarm database load`: replaces a service's databases with a dump."""

import os
import select
import stat
import sys
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import IO

import click

from cli.app import connected, current_app, show_warning, warn
from cli.backups.results import ChangedDatabase, list_previous
from cli.completers import complete
from cli.consent import accepts_all_risks, risk_options
from cli.output.answers import OwnCommand
from cli.output.replacing import describe_way_back, showing_steps
from cli.output.results import Result
from cli.output.status_line import StatusLine
from cli.project import SERVICE, VOLUME, NameArgument, NameOption
from cli.reply import wants_json
from pyswarm.errors import Invalid
from pyswarm.operations.databases.load.planning import Target, find_target, plan_load
from pyswarm.operations.databases.load.reading import CHUNK, DumpReader, check_dump, open_dump
from pyswarm.operations.databases.load.running import check_kept, load_database, load_files
from pyswarm.operations.volumes.replacing import Replaced
from pyswarm.plumbing.concurrency import readable
from pyswarm.rules.databases.dumps.loading import describe
from pyswarm.transport.meter import TransferMeter
lazy from pyswarm.client import Client


@click.command(cls=OwnCommand)
@click.argument(
    "name",
    cls=NameArgument,
    meanings=SERVICE,
    deletes=True,
    metavar="SERVICE",
    shell_complete=complete("service"),
)
@click.option("-i", "--input", "source", metavar="FILE", help="Read from a file, instead of STDIN.")
@click.option(
    "--from-volume",
    cls=NameOption,
    meanings=VOLUME,
    metavar="VOLUME",
    shell_complete=complete("volume"),
    help="Return to the files that an earlier load has copied out of a bind mount.",
)
@risk_options
@connected
async def load(
    client: Client, name: str, source: str | None, from_volume: str | None
) -> Result[ChangedDatabase]:
    """Replace all databases of a PostgreSQL, MySQL, MariaDB or MongoDB service with a dump.

    The dump is from `database dump` or the engine's own tool, and may be compressed with gzip. The service keeps its
    own passwords and names. Its previous data is kept as a separate volume, and stays in place if the load fails."""
    if "" in (source, from_volume) or (source and from_volume):
        raise click.UsageError("specify either --input or --from-volume, with a value")
    if from_volume:
        return await _return(client, name, from_volume)
    if source and source != "-":
        with Path(source).open("rb") as file:  # noqa: ASYNC230 - nothing else runs yet
            return await _load(client, name, file)
    if sys.stdin.isatty():
        raise Invalid("there is no dump to load: use -i FILE, or pipe one in")
    return await _load(client, name, sys.stdin.buffer)


async def _load(client: Client, name: str, file: IO[bytes]) -> Result[ChangedDatabase]:
    status = StatusLine(sys.stderr, current_app().clock)
    status.show("reading the dump")
    try:
        reader = await _open(file, status)
        plan = await plan_load(client, name, reader.dump)
    finally:
        status.clear()  # in a pipe, this also removes the line of `dump`
    names = ", ".join(plan.server.database_names) if plan.server else ""
    data = f"all its databases ({names})" if names else "all its databases"
    _confirm(plan.target, f"{data} with a dump of {describe(reader.dump.header)}", *plan.warnings)
    async with showing_steps(status) as show:
        kept = await load_database(client, plan, reader, show)
    return _conclude(f"Loaded the dump into {plan.target.database.name}", plan.target, kept)


async def _open(file: IO[bytes], status: StatusLine) -> DumpReader:
    descriptor = file.fileno()
    if stat.S_ISREG(os.fstat(descriptor).st_mode):  # a bad file then stops no service
        start = os.lseek(descriptor, 0, os.SEEK_CUR)
        await check_dump(_read(descriptor))
        os.lseek(descriptor, start, os.SEEK_SET)
    return await open_dump(TransferMeter(status.show_amount).count(_read(descriptor)))


async def _return(client: Client, name: str, volume_name: str) -> Result[ChangedDatabase]:
    target = await find_target(client, name)
    volume = await check_kept(client, target, volume_name)
    _confirm(target, f"its files with those in {volume.spec.name}")
    async with showing_steps() as show:
        kept = await load_files(client, target, volume, show)
    return _conclude(f"{target.database.name} has the data of {volume.spec.name}", target, kept)


def _conclude(message: str, target: Target, kept: Replaced) -> Result[ChangedDatabase]:
    changed = ChangedDatabase(service=target.database.name, previous=list_previous(kept.places))
    return Result(message, changed, notes=describe_way_back(kept))


async def _read(descriptor: int) -> AsyncGenerator[bytes]:
    """Yield a file or a pipe in large chunks. The event loop cannot poll a file, which is always ready."""
    while True:
        chunk = bytearray()
        while len(chunk) < CHUNK:
            if not select.select((descriptor,), (), (), 0)[0]:
                await readable(descriptor)
            if not (data := os.read(descriptor, CHUNK)):
                yield bytes(chunk)
                return
            chunk += data
        yield bytes(chunk)


def _confirm(target: Target, replacement: str, *warnings: str) -> None:
    """Say what is going to happen, and ask if there is a terminal. Standard input may be the dump."""
    name = target.database.name
    stopped = ", ".join([name, *(service.spec.name for service in target.users)])
    pause = f"{stopped} will stop meanwhile" if target.volume else f"{stopped} will then restart"
    warn(f"{name}: this replaces {replacement}. {pause}, and the present data is kept.")
    for text in warnings:
        show_warning(text)
    if accepts_all_risks() or wants_json():
        return
    try:
        terminal = Path("/dev/tty").open("r+b", buffering=0)  # noqa: SIM115 - closed below
    except OSError:
        return
    with terminal:
        terminal.write(b"Are you sure you want to continue? [y/N]: ")
        if terminal.readline().strip().lower() not in (b"y", b"yes"):
            raise click.Abort
