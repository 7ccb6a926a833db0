"""`pyswarm volume trash`: list, restore and delete the volumes that pyswarm removed automatically."""

import click

from cli import pruning
from cli.app import connected, current_app, format_option, quiet_option, warn, works_locally
from cli.output.table import Layout, Row, formatted, row
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.operations.volumes import trash as volume_trash
from pyswarm.operations.volumes.trash import TrashedVolume
lazy from pyswarm.client import Client

LAYOUT = Layout(columns=("ID", "Node", "Volume", "Size", "Removed", "Reason"), quiet="ID")


@click.command()
@click.option(
    "--restore", "restored", metavar="ID", help=("Restore this trash entry as a named volume on its node.")
)
@click.option(
    "--name", default="", help="Name of the restored volume (default: its previous name, or restored-ID)."
)
@click.option("--delete", "deleted", metavar="ID", multiple=True, help="Delete this trash entry permanently.")
@click.option("--empty", is_flag=True, help="Delete all trash entries permanently.")
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@format_option
@quiet_option()
@works_locally
@connected
async def trash(
    client: Client,
    restored: str | None,
    name: str,
    deleted: tuple[str, ...],
    empty: bool,
    force: bool,
    format: str,
    quiet: bool,
) -> None:
    """List the trash of all nodes, or restore a volume from it.

    The trash holds data that pyswarm removed without being asked to, such as the anonymous volume of a
    replaced task. Entries stay for up to 7 days; they are deleted earlier when the trash is full or the disk
    is short of space.
    """
    if (restored is not None) + bool(deleted) + empty > 1:
        raise Invalid("--restore, --delete and --empty cannot be combined")
    if name and restored is None:
        raise Invalid("--name needs --restore")
    entries, unreachable = await volume_trash.list_trash(client)
    if unreachable:
        warn(f"warning: the trash of these nodes cannot be read: {', '.join(unreachable)}")
    if restored is not None:
        click.echo(await volume_trash.restore(client, volume_trash.find(entries, restored), name))
    elif deleted or empty:
        chosen = entries if empty else [volume_trash.find(entries, id) for id in dict.fromkeys(deleted)]
        listed = "".join(
            f"\n  {each.id}  {each.source} on {each.node.description.hostname}" for each in chosen
        )
        if chosen and pruning.confirmed(f"these entries permanently:{listed}", force or not empty):
            for each in chosen:
                await volume_trash.delete(client, each)
                click.echo(each.id)
    else:
        click.echo(formatted([_row(each) for each in entries], LAYOUT, format, quiet), nl=False)


def _row(entry: TrashedVolume) -> Row:
    return row(
        ID=entry.id,
        Node=entry.node.description.hostname,
        Volume=entry.source,
        Size=human.decimal_size(entry.size),
        Removed=human.ago(entry.trashed, current_app().now()),
        Reason=entry.reason,
    )
