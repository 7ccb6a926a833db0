"""Fetches the status of the cluster's backups from the managers."""

from collections.abc import Sequence

from pyswarm.diagnosis.backup_protection import Protection, protection
lazy from pyswarm.client import Client


async def fetch_protection(client: Client, now: float) -> Sequence[Protection]:
    """Return the protection of the state, and of the volumes and images that the user may see."""
    info = await client.info()
    cluster, state = info.require_cluster(), info.state_backup
    return protection(cluster, state, await client.volumes(), await client.services(), now)
