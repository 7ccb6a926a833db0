"""Tells users of the nodes' directories that have no backup yet, since those may be huge."""

import asyncio
from contextlib import suppress

from pyswarm.api.node_commands import MeasurePath
from pyswarm.errors import PyswarmError
from pyswarm.objects import Volume
from pyswarm.remote import node_client
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.directories import MEASURE_TIMEOUT, announce
lazy from pyswarm.client import Client


async def announce_new_directories(client: Client) -> list[str]:
    """Return a notice for each directory whose first backup is still to come."""
    cluster, hosts = (
        (await client.cluster()).spec,
        {node.id: node.hostname_or_id for node in await client.nodes()},
    )

    async def describe(volume: Volume) -> str:
        size = None
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(MEASURE_TIMEOUT):
                size = await node_client.ask(client, MeasurePath(path=volume.node_path), node=volume.node_id)
        return announce(volume.node_path, hosts.get(volume.node_id, volume.node_id), size)

    new = (
        v for v in await client.volumes() if v.node_path and not v.backups.at and backup_settings(v, cluster)
    )
    return sorted(await asyncio.gather(*map(describe, new)))
