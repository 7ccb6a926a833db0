"""Chooses the restore point for a command about single files, and puts files back for `volume restore --path`."""

import shlex

from cli.backups.rendering import rendering
from cli.output.results import Result
from pyswarm.next_steps import advised, step
from pyswarm.operations.backups.point_files import PointFiles, open_point
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.backups.reference import BackupReference
lazy from cli.backups.results import RestoredPath
lazy from pyswarm.client import Client


async def choose(client: Client, ref: str, wanted: str, node: str) -> PointFiles:
    async with rendering() as render:
        return await open_point(client, ref, BackupReference.parse(wanted), render, node=node)


async def put_back(client: Client, ref: str, wanted: str, path: str) -> Result[RestoredPath]:
    point = await choose(client, ref, wanted, "")
    changes, overwritten = await point.put_back(path)
    message = f"Restored {escaped(path)} from {point}" if changes else f"{escaped(path)} is as in {point}"
    kept = overwritten.id if overwritten else None
    if kept:
        undo = shlex.join(["pyswarm", "volume", "restore", "--snapshot", kept[:8], "--path", path, ref])
        command = step(undo) if escaped(undo) == undo else escaped(undo)
        message += advised(t"\nTo get back what it has overwritten, run `{command}`")
    return Result(message, RestoredPath(path=path, restore_point=point.id, changes=changes, overwritten=kept))
