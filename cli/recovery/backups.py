"""`pyswarm stack backups`."""

from __future__ import annotations

import math
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from cli.app import format_option, quiet_option, read_only, show_warning, warn
from cli.commands.stack import suggestion
from cli.lazy import GoCommand
from cli.output.table import Layout, formatted, row
from cli.project import stack_argument
from pyswarm.api import LogRange
from pyswarm.docker.gotemplate import Row
from pyswarm.errors import NoSuchObject
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import StackMoment
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.recovery.omissions import describe_omission
from pyswarm.rules.recovery.times import format_time
from pyswarm.rules.stacks.names import check_name

if TYPE_CHECKING:
    from pyswarm.client import Client

BACKUPS = Layout(
    columns=("Time", "Kind", "Revision", "Volumes", "Notes"),
    others=("ID", "At", "Until", "Cause", "Omitted"),
    quiet="Time",
)


@click.command(cls=GoCommand)
@stack_argument()
@format_option
@quiet_option("Only display times.")
@read_only
async def backups(client: Client, name: str, format: str, quiet: bool) -> None:
    """List the times that a stack can be restored to.

    These are its backups, its checkpoints from before deploys, and the data that was replaced, newest first. Within
    the range of a `log`, its database can return to any second. The stack may have been removed.
    """
    check_name(name)
    listing = await client.moments(name)
    rows = [(moment.at, _moment_row(moment)) for moment in listing.moments]
    if not quiet:
        rows += [(log.end, _range_row(log)) for log in listing.ranges]
    if not rows and not await _exists(client, name):
        raise NoSuchObject("stack", name, await suggestion(client, name))
    rows.sort(key=lambda timed: timed[0], reverse=True)
    click.echo(formatted([cells for _, cells in rows], BACKUPS, format, quiet), nl=False)
    for warning in listing.warnings:
        show_warning(warning)
    if listing.uncovered:
        show_warning(escaped(f"no backup covers {', '.join(map(describe_omission, listing.uncovered))}"))
    if not rows and not listing.warnings:
        warn(f"Stack {name} has no backups yet: see `pyswarm backup --status`.")


async def _exists(client: Client, name: str) -> bool:
    return bool(await client.revisions(name)) or name in map(stack_of, await client.volumes())


def _moment_row(moment: StackMoment) -> Row:
    # The warning below the table names what no backup covers.
    gaps = [omission for omission in moment.omitted if omission.cause in ("failed", "other-schedule")]
    notes = {
        moment.cause: moment.cause not in ("", "scheduled"),
        "of a removed stack": bool(moment.removed_at),
        "its code is unknown": not moment.revision,
        "has a new volume, which may be empty": moment.is_provisional,
        f"without {', '.join(map(describe_omission, gaps))}": bool(gaps),
    }
    return row(
        ID=moment.id,
        Time=format_time(moment.at),
        At=_rfc3339(moment.at),
        Until="",
        Kind=moment.kind,
        Revision=str(moment.revision or "-"),
        Volumes=", ".join(volume.name for volume in moment.volumes),
        Notes="; ".join(note for note, applies in notes.items() if applies),
        Cause=moment.cause,
        Omitted=", ".join(map(describe_omission, moment.omitted)),
    )


def _range_row(log: LogRange) -> Row:
    start = math.ceil(log.start)  # the first whole second that can be reached
    return row(
        ID="",
        Time=format_time(log.end),
        At=_rfc3339(start),
        Until=_rfc3339(log.end),
        Kind="log",
        Revision="-",
        Volumes=log.volume,
        Notes=f"any second since {format_time(start)}",
        Cause="",
        Omitted="",
    )


def _rfc3339(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
