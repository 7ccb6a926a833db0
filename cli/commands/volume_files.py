"""`pyswarm volume files`: lists the files of a restore point."""

import stat
from contextlib import aclosing
from typing import TypedDict

import click

from cli.app import connected
from cli.backups.point_files import choose
from cli.backups.selection import at_option, selected_backup, snapshot_option
from cli.commands.volume import repository_node_option
from cli.completers import complete_restorable
from cli.output.answers import OwnCommand, emit
from cli.project import VOLUME, name_argument
from cli.reply import wants_json
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.printable import escaped
lazy from pyswarm.client import Client


class ListedFile(TypedDict):
    path: str
    mode: str
    uid: int
    gid: int
    size: int
    modified: str


@click.command(cls=OwnCommand, events=lambda: ListedFile)
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete_restorable())
@click.argument("path", default="", metavar="[PATH]")
@snapshot_option
@at_option
@repository_node_option
@connected
async def files(client: Client, ref: str, path: str, snapshot: str, at: str | None, node: str) -> None:
    """List the files of a volume's restore point, or those below PATH.

    The default is the newest backup. Each line has a file's mode, owner, size in bytes, time and path."""
    point = await choose(client, ref, selected_backup(snapshot, at), node)
    click.echo(f"Reading {point}", err=True)
    async with aclosing(point.list(path)) as listing:
        async for file in listing:
            mode, time = stat.filemode(file["mode"]), f"{rfc3339(file['modified'])[:19]}Z"
            name, owner = file["path"] or ".", f"{file['uid']}:{file['gid']}"
            if wants_json():
                emit([{**file, "path": name, "mode": mode, "modified": time}])
            else:
                click.echo(f"{mode} {owner:11} {file['size']:12} {time} {escaped(name)}")
