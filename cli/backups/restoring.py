"""Finds the volume for `volume restore`."""

from pyswarm.errors import NotFound
from pyswarm.objects import Volume
lazy from pyswarm.client import Client


async def volume_to_restore(client: Client, ref: str) -> Volume:
    """Return the volume. Raises NotFound, with the way to a removed volume's backups."""
    try:
        return await client.get(Volume, ref)
    except NotFound as error:
        raise NotFound(
            f"{error}\nTo restore a removed volume, create it again, for example by deploying its stack. "
            f"`pyswarm volume backups {ref}` then lists any backups that it had"
        ) from None
