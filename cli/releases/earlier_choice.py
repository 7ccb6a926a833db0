"""Offers the files, profiles and env files of a stack's last deploy, if a deploy at a terminal would read others."""

from pathlib import Path

import click

from cli.app import warn
from cli.consent import will_ask
lazy from compose.errors import ComposeErrors
lazy from deployer.earlier_selection import Difference, compare
lazy from deployer.fetching import fetch_inputs
lazy from deployer.loading import Loader
lazy from pyswarm.client import Client


class EarlierChoice:
    """Asks before the project is loaded, because it may be invalid without the earlier env file.

    If nobody can be asked, or the earlier files are not here, the deploy reports the difference as a risk."""

    def __init__(self) -> None:
        self._accepted: Difference | None = None

    async def apply(self, client: Client, loader: Loader) -> Loader:
        """Return the loader of what the user chooses. The earlier choice then holds for each round of `--watch`."""
        if self._accepted is None:
            difference = await _find_difference(client, loader) if will_ask() else None
            if difference is None or not all(map(difference.current.has_file, difference.earlier_paths)):
                return loader
            if not _wants_earlier(difference):
                return loader.with_selection(difference.current, ())
            self._accepted = difference
        return loader.with_selection(self._accepted.earlier, self._accepted.parts)


async def _find_difference(client: Client, loader: Loader) -> Difference | None:
    try:
        stack = loader.name()
        selection = loader.find_selection(await fetch_inputs(client, stack))
    except ComposeErrors:  # loading reports them
        return None
    return await compare(client, stack, selection)


def _wants_earlier(difference: Difference) -> bool:
    """Ask which selection to deploy. Raises Abort if the user wants neither."""
    warn(f"Stack {difference.stack} was deployed with other files or profiles than this command would use.")
    warn(f"  1) As in revision {difference.revision}: {difference.describe(difference.earlier)}")
    warn(f"  2) The defaults: {difference.describe(difference.current)}")
    warn("  n) Cancel")
    # Another user may have recorded these paths, and a deploy uploads what it reads.
    is_inside = all(
        Path(path).is_relative_to(difference.current.directory) for path in difference.earlier_paths
    )
    choices = click.Choice(("1", "2", "n"), case_sensitive=False)
    answer = click.prompt("Deploy with", type=choices, default="1" if is_inside else None, err=True)
    if answer == "n":
        raise click.Abort
    return answer == "1"
