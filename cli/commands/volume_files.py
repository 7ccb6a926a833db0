"""`pyswarm volume files` and `volume restore --path`: list the files of a restore point, and put some back."""

import shlex
import stat
from contextlib import aclosing

import click

from cli.app import connected
from cli.backups.rendering import rendering
from cli.backups.selection import at_option, selected_backup, snapshot_option
from cli.commands.volume import repository_node_option
from cli.completers import complete_restorable
from cli.lazy import GoCommand
from cli.project import VOLUME, name_argument
from pyswarm.operations.backups.point_files import PointFiles, open_point
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.backups.reference import BackupReference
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


async def choose(client: Client, ref: str, wanted: str, node: str) -> PointFiles:
    async with rendering() as render:
        return await open_point(client, ref, BackupReference.parse(wanted), render, node=node)


async def put_back(client: Client, ref: str, wanted: str, path: str) -> None:
    point = await choose(client, ref, wanted, "")
    changed, overwritten = await point.put_back(path)
    click.echo(f"Restored {escaped(path)} from {point}" if changed else f"{escaped(path)} is as in {point}")
    if overwritten:
        undo = shlex.join(
            ["pyswarm", "volume", "restore", "--snapshot", overwritten.id[:8], "--path", path, ref]
        )
        click.echo(f"To get back what it has overwritten, run `{escaped(undo)}`")
