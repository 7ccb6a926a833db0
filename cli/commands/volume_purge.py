"""`pyswarm volume purge`: the one command that deletes data for good."""

import click

from cli import pruning
from cli.app import connected, frees_space, works_locally
from cli.completers import complete_restorable
from cli.output import inspection
from pyswarm.operations.volumes.deletion import select_restore_points
from pyswarm.rules.volumes.kept_data import cause_of, title_of
lazy from pyswarm.client import Client


@click.command()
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
) -> None:
    """Delete restore points for good, and free their space on the nodes.

    Name a volume, which may have been removed, or one ID from `pyswarm volume backups`. Volumes and the backups at a
    destination stay."""
    if sum(map(bool, (refs, everything, stack))) != 1:
        raise click.UsageError("specify either volumes and IDs, --stack or --all")
    if stack:
        loss = f"the restore points of {stack} for good, and a removed stack's history, variables and key."
        if pruning.confirmed(loss, force):
            await client.purge_stack(stack)
            click.echo(stack)
        return
    points = select_restore_points(await client.volumes(), refs)
    listed = "".join(f"\n  {point.id[:8]}  {title_of(point)} ({cause_of(point)})" for point in points)
    if not points or not pruning.confirmed(f"these restore points for good:{listed}", force):
        return
    failures = inspection.Failures()
    for point in points:
        with failures.collect():
            await client.remove("volume", point.id, force=True, for_good=True)
            click.echo(f"{point.id[:8]} {title_of(point)}")
    failures.finish()
