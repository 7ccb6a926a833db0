"""Asks for the progress of volume backups and restores. It is kept in memory, and never in the store."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from pyswarm.api.node_commands import TransferProgress
from pyswarm.errors import PyswarmError
from pyswarm.operations.backups.events import Transferring
from pyswarm.remote import node_client
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Volume

POLL = 1.0
TIMEOUT = 5.0


async def transfer_of(client: Client, volume: Volume) -> Transferring | None:
    """Return the progress of the volume's backup, restore or move, or None if none runs or its node does not say."""
    node = volume.move.to if volume.move else volume.node_id
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(TIMEOUT):
            if transfer := await node_client.ask(client, TransferProgress(name=volume.spec.name), node=node):
                return Transferring(
                    volume, transfer["phase"], transfer["done"], transfer["total"], transfer.get("waits_for")
                )
    return None


async def follow_group(
    client: Client, group: Sequence[Volume], on_event: Callable[[Transferring], object]
) -> None:
    """Report every second on one volume of the group, until cancelled. One that moves data comes first."""
    while True:
        await asyncio.sleep(POLL)
        answers = await asyncio.gather(*(transfer_of(client, volume) for volume in group))
        if transfers := list(filter(None, answers)):
            on_event(max(transfers, key=lambda transfer: (transfer.total, transfer.phase != "waiting")))
