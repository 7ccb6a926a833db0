"""`pyswarm volume files`: lists the files of a restore point."""

import stat
from contextlib import aclosing

import click

from cli.app import connected
from cli.backups.point_files import choose
from cli.backups.selection import at_option, selected_backup, snapshot_option
from cli.commands.volume import repository_node_option
from cli.completers import complete_restorable
from cli.lazy import GoCommand
from cli.project import VOLUME, name_argument
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.printable import escaped
lazy from pyswarm.client import Client


@click.command(cls=GoCommand)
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
            owner, time = f"{file['uid']}:{file['gid']}", f"{rfc3339(file['modified'])[:19]}Z"
            name = escaped(file["path"] or ".")
            click.echo(f"{stat.filemode(file['mode'])} {owner:11} {file['size']:12} {time} {name}")
