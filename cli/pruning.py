"""Shared by the `prune` commands: the confirmation prompt, the filters and the report."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

import click

from cli.app import warn
from cli.parsing import values
from pyswarm.docker import human, pruning
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.docker.pruning import Chosen
from pyswarm.rules.nodes.held_images import name_images
lazy from pyswarm.client import Client

_HOLDS = {
    "service": ("services and their rollbacks", "`pyswarm stack rm STACK`"),
    "history": ("stacks' older revisions", "`pyswarm swarm update --stack-history-limit 2`"),
    "backup": ("backups, because the destination does not list a copy", "`pyswarm image rm IMAGE`"),
    "restore_point": ("the restore points of stack {stack}", "`pyswarm volume purge --stack {stack}`"),
    "base": ("stacks' builds, because no registry has a copy", "`pyswarm image rm IMAGE`"),
    "unknown": ("now, because no manager says what the cluster needs", "`pyswarm image rm IMAGE`"),
}
"""For each cause of an `ImageHold`: its purpose, and the command that ends it."""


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
            t"The data stays for seven days: `pyswarm volume restore {name}` brings it back, and "
            t"`pyswarm volume purge {name}` frees its space now."
        )


def print_kept(responses: Iterable[Mapping[str, Any]]) -> None:  # Any: the nodes' JSON
    """Say which images the nodes keep without a container, why, and how to release them."""
    groups = defaultdict[tuple[str, str], list[Any]](list)
    for hold in (hold for response in responses for hold in response.get("kept", ())):
        groups[hold["cause"], hold["stack"]].append(hold)
    for (cause, stack), holds in groups.items():
        purpose, command = (text.format(stack=stack) for text in _HOLDS[cause])
        size = human.decimal_size(sum(hold["size"] for hold in holds))
        images = name_images(image for hold in holds for image in hold["images"])
        warn(f"Kept for {purpose}: {images} ({size}). To release: {command}.")
