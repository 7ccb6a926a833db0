"""`pyswarm stack backups`."""

import math
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Annotated

import click

from cli.app import format_option, quiet_option, read_only, show_warning
from cli.commands.stack import suggestion
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result, listing
from cli.output.table import Layout, row
from cli.project import stack_argument
from pyswarm.api import LogRange
from pyswarm.docker.gotemplate import Row
from pyswarm.errors import NoSuchObject
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import RestorePoint
from pyswarm.operations.backups import restore_wording as wording
from pyswarm.rules.backups.omissions import describe_omission
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client

BACKUPS = Layout(
    columns=("Time", "Kind", "Revision", "Volumes", "Place", "Expires", "Notes"),
    others=("ID", "At", "Until", "Cause", "Omitted"),
    quiet="Time",
)


@click.command(cls=OwnCommand)
@stack_argument()
@format_option
@quiet_option("Only display times.")
@read_only
async def backups(client: Client, name: str, format: str, quiet: bool) -> Annotated[Result[Listing], BACKUPS]:
    """List a stack's restore points, newest first.

    These are its backups, its checkpoints from before deploys, the data that was replaced, and its removal. Within
    the range of a `log`, its database can return to any second.
    """
    check_name(name)
    found = await client.restore_points(name)
    volumes = [volume for volume in await client.volumes() if stack_of(volume) == name]
    titles = wording.name_volumes(volumes)
    rows = [(point.at, _point_row(point, titles)) for point in found.restore_points]
    rows += [(log.end, _range_row(log, titles)) for log in wording.select_ranges(found)]
    if not (rows or volumes or await client.revisions(name)):
        raise NoSuchObject("stack", name, await suggestion(client, name))
    rows.sort(key=lambda timed: timed[0], reverse=True)
    for warning in wording.list_warnings(found):
        show_warning(warning)
    advice = advised(t"Stack {name} has no backups yet: see `pyswarm backup --status`.")
    return listing(
        [cells for _, cells in rows], BACKUPS, format, quiet, () if rows or found.warnings else [advice]
    )


def _point_row(point: RestorePoint, titles: Mapping[str, str]) -> Row:
    return row(
        ID=point.id,
        Time=format_time(point.at),
        At=_rfc3339(point.at),
        Until="",
        Kind=wording.describe_kind(point),
        Revision=str(point.revision or "-"),
        Volumes=", ".join(titles.get(volume.name, volume.name) for volume in point.volumes),
        Place=point.place,
        Expires=wording.describe_expiry(point),
        Notes=wording.describe_restore_point(point),
        Cause=point.cause,
        Omitted=", ".join(map(describe_omission, point.omitted)),
    )


def _range_row(log: LogRange, titles: Mapping[str, str]) -> Row:
    start = math.ceil(log.start)  # the first whole second that can be reached
    return row(
        ID="",
        Time=format_time(log.end),
        At=_rfc3339(start),
        Until=_rfc3339(log.end),
        Kind="log",
        Revision="-",
        Volumes=titles.get(log.volume, log.volume),
        Place="the backup destination",
        Expires="by point_in_time",
        Notes=wording.describe_range(log),
        Cause="",
        Omitted="",
    )


def _rfc3339(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
