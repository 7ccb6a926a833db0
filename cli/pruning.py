"""Shared by the `prune` commands: the confirmation prompt and the filters."""

from collections.abc import Collection, Sequence

import click

from cli.app import warn
from cli.parsing import values
from pyswarm.docker import pruning
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.docker.pruning import Chosen
lazy from pyswarm.client import Client


def confirmed(warning: str, force: bool) -> bool:
    """Ask for confirmation unless `force` is set, and return whether to proceed. As in Docker, declining is not an
    error."""
    if force:
        return True
    click.echo(f"WARNING! This will remove {warning}")
    return click.confirm("Are you sure you want to continue?")


def chosen(filters: Sequence[str], now: float, *, until: bool = True) -> Chosen:
    """Parse the `--filter` values. Raises Invalid for filters that Docker does not have."""
    return pruning.chosen(values.filters(filters), now, until=until)


def print_deleted(kind: str, deleted: Sequence[str]) -> None:
    """Print the names of the deleted objects, if any."""
    if deleted:
        click.echo(f"Deleted {kind}:\n" + "".join(f"{name}\n" for name in deleted))


async def show_undo(client: Client, removed: Collection[str]) -> None:
    """Say how to get these volumes back, or their space, if they have left restore points."""
    kept = await client.volumes([("label", f"{KEPT_CAUSE}=removed")]) if removed else ()
    if names := sorted({name for point in kept if (name := point.spec.labels[KEPT_OF]) in removed}):
        name = names[0] if len(names) == 1 else "VOLUME"
        warn(
            f"The data stays for seven days: `pyswarm volume restore {name}` brings it back, and "
            f"`pyswarm volume purge {name}` frees its space now."
        )
