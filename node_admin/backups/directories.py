"""Saves the nodes' directories in a backup file, and loads them. See `pyswarm.rules.volumes.directories`."""

from collections.abc import Sequence
from dataclasses import replace

from pyswarm.errors import Invalid
from pyswarm.objects import Volume
from pyswarm.operations.backups.events import Notice, OnNotice
from pyswarm.remote import node_client
from pyswarm.rules.volumes.backup_rules import attach_request
lazy from pyswarm.client import Client


async def select_savable(client: Client, group: Sequence[Volume], on_notice: OnNotice) -> list[Volume]:
    """Return the group without the directories that their node refuses to save."""
    cluster, savable = (await client.cluster()).spec, list[Volume]()
    for volume in group:
        try:
            if volume.node_path:
                await node_client.ask(client, attach_request(volume, cluster), node=volume.node_id)
            savable.append(volume)
        except Invalid as error:
            on_notice(Notice(str(error)))
    return savable


async def prepare_load(client: Client, volume: Volume) -> None:
    """Let the archive that follows go into the directory on this machine."""
    request = attach_request(volume, (await client.cluster()).spec)
    await node_client.ask(client, replace(request, must_exist=False))
