"""Shared by the `prune` commands: the confirmation prompt and the filters."""

from collections.abc import Sequence

import click

from cli.parsing import values
from pyswarm.docker import pruning
from pyswarm.docker.pruning import Chosen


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
