"""`pyswarm volume purge`: the one command that deletes data for good."""

import shlex

import click

from cli import pruning
from cli.app import connected, frees_space, works_locally
from cli.backups.results import Purged, VolumePointId
from cli.completers import complete_restorable
from cli.output import inspection
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.reply import wants_json
from pyswarm.errors import Unconfirmed
from pyswarm.next_steps import advised
from pyswarm.operations.volumes.deletion import select_restore_points
from pyswarm.rules.volumes.kept_data import cause_of, title_of
lazy from pyswarm.client import Client


@click.command(cls=OwnCommand)
@click.argument("refs", nargs=-1, metavar="[VOLUME|ID]...", shell_complete=complete_restorable())
@click.option("-a", "--all", "everything", is_flag=True, help="Delete the restore points of all volumes.")
@click.option(
    "--stack",
    metavar="NAME",
    help="Delete the restore points of this stack. A removed one also loses its history, variables and key.",
)
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@works_locally
@frees_space
@connected
async def purge(
    client: Client, refs: tuple[str, ...], everything: bool, stack: str | None, force: bool
) -> Result[Purged] | Result:
    """Delete restore points for good, and free their space on the nodes.

    Name a volume, which may have been removed, or one ID from `pyswarm volume backups`. Volumes and the backups at a
    destination stay."""
    if sum(map(bool, (refs, everything, stack))) != 1:
        raise click.UsageError("specify either volumes and IDs, --stack or --all")
    if stack:
        loss = f"the restore points of {stack} for good, and a removed stack's history, variables and key."
        if not _is_confirmed(loss, force, "--stack", stack):
            return Result()
        await client.purge_stack(stack)
        return Result(f"Purged stack {stack}", text=stack)
    points = select_restore_points(await client.volumes(), refs)
    listed = "".join(f"\n  {point.id[:8]}  {title_of(point)} ({cause_of(point)})" for point in points)
    ids = (point.id[:8] for point in points)
    if points and not _is_confirmed(f"these restore points for good:{listed}", force, *ids):
        return Result()
    failures, purged = inspection.Failures(), list[VolumePointId]()
    for point in points:
        with failures.collect():
            await client.remove("volume", point.id, force=True, for_good=True)
            purged.append(VolumePointId(volume=title_of(point), restore_point=point.id))
    text = "\n".join(f"{point['restore_point'][:8]} {point['volume']}" for point in purged)
    return Result(data=Purged(purged=purged), text=text, error=failures.error)


def _is_confirmed(loss: str, force: bool, *arguments: str) -> bool:
    if wants_json() and not force:
        words = shlex.join(arguments)
        raise Unconfirmed(
            advised(t"this would remove {loss}\nTo go ahead, run `pyswarm volume purge --force {words}`")
        )
    return pruning.confirmed(loss, force)
