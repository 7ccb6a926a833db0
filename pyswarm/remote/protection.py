"""Fetches the status of the cluster's backups from the managers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyswarm.status.protection import Protection, protection

if TYPE_CHECKING:
    from pyswarm.client import Client


async def fetch_protection(client: Client, now: float) -> Sequence[Protection]:
    """Return the protection of the state, and of the volumes and images that the user may see."""
    cluster, state = await client.cluster(), (await client.info()).state_backup
    return protection(cluster, state, await client.volumes(), await client.services(), now)
