"""Fetches the status of the cluster's backups from the managers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyswarm.errors import Unavailable
from pyswarm.status.protection import Protection, protection

if TYPE_CHECKING:
    from pyswarm.client import Client


async def fetch_protection(client: Client, now: float) -> Sequence[Protection]:
    """Return the protection of the state, and of the volumes and images that the user may see."""
    info = await client.info()
    if info.cluster is None:
        raise Unavailable("the cluster is still initializing: try again in a moment")
    return protection(info.cluster, info.state_backup, await client.volumes(), await client.services(), now)
