"""What the `prune` commands share: the question before, and the filters that were given."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cli.parsing import values
from pyswarm.docker import pruning
from pyswarm.docker.pruning import Chosen


def confirmed(warning: str, force: bool) -> bool:
    """Whether to go on: with --force without a question. To say no is no error, as with docker."""
    if force:
        return True
    click.echo(f"WARNING! This will remove {warning}")
    return click.confirm("Are you sure you want to continue?")


def chosen(filters: Sequence[str], now: float, *, until: bool = True) -> Chosen:
    """Read `--filter`s. Raises Invalid for others than docker's."""
    return pruning.chosen(values.filters(filters), now, until=until)


def tell(kind: str, deleted: Sequence[str]) -> None:
    """Name what has gone, if anything has."""
    if deleted:
        click.echo(f"Deleted {kind}:\n" + "".join(f"{name}\n" for name in deleted))
