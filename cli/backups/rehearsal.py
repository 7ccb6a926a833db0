"""Warns the users of a restored cluster about the features that are paused until it takes over."""

from cli.app import show_warning
from pyswarm.rules.backups import rehearsal
lazy from pyswarm.api import InfoResponse
lazy from pyswarm.client import Client


async def warn_if_rehearsal(client: Client, info: InfoResponse | None = None) -> None:
    if warning := rehearsal.warning((info or await client.info()).cluster):
        show_warning(warning)
