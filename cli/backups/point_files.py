"""Chooses the restore point for a command about single files, and puts files back for `volume restore --path`."""

import shlex

import click

from cli.backups.rendering import rendering
from pyswarm.operations.backups.point_files import PointFiles, open_point
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.backups.reference import BackupReference
lazy from pyswarm.client import Client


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
