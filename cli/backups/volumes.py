"""Volumes in a backup of the cluster: those with backups of their own go there, the data of others into the file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING

from cli.backups.images import pieces
from pyswarm.api.node_commands import LoadVolume, SaveVolume
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.remote import node_client
from pyswarm.remote.volumes import arrived

if TYPE_CHECKING:
    from manager.store.backup_images import Writer
    from pyswarm.client import Client


async def backed_up(client: Client, volume: Volume) -> Volume:
    """Have a volume backed up where its spec says, and wait for it. Raises Conflict with what is in the way."""
    found = await client.back_up(volume)
    asked = found.backups.asked
    while found.backups.tried < asked:
        await client.news(("type", "volume"))
        found = await client.get(Volume, found.id)
    if found.backups.trouble:
        raise Conflict(f"volume {found.spec.name} was not backed up: {found.backups.trouble}")
    return found


async def save(client: Client, writer: Writer) -> Sequence[str]:
    """Save all volumes that have a home, each as it is at one moment; returns their names. Raises Conflict when the
    home of one does not answer."""
    homes = {node.id: node for node in await client.nodes()}
    saved: list[str] = []
    for volume in await client.volumes():
        if not volume.node_id:
            continue
        name, home = volume.spec.name, homes.get(volume.node_id)
        if home is None or home.status.state != NodeState.READY:
            host = home.description.hostname if home is not None else volume.node_id
            raise Conflict(f"volume {name} cannot be saved: node {host}, which has its data, does not answer")
        if volume.spec.backup is not None:
            await backed_up(client, volume)
        else:
            still = {"before": volume.spec.before, "after": volume.spec.after}
            writer.begin_volume(name)
            asked = SaveVolume(name=name, still=still)
            async with aclosing(node_client.pieces(client, asked, node=home.id)) as archive:
                async for piece in archive:
                    writer.write(piece)
            writer.end()
        saved.append(name)
    return saved


async def load(client: Client, name: str, archive: Iterator[bytes]) -> None:
    """Give the data of a volume to the manager's node, which is its home from now on."""
    volume = await client.get(Volume, name)
    await node_client.ask(
        client, LoadVolume(name=name, labels=dict(volume.spec.labels)), data=pieces(archive)
    )
    own = (await client.get(Node, "self")).id
    await client.bind(await client.get(Volume, volume.id), own)


async def fetch(client: Client, loaded: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    """Have the volumes restored whose backups are elsewhere; returns their names, and those of which nothing is left
    but on lost nodes."""
    own = await client.get(Node, "self")
    came: list[str] = []
    lost: list[str] = []
    for volume in await client.volumes():
        name = volume.spec.name
        if name in loaded or volume.node_id in ("", own.id):
            continue
        try:
            await arrived(client, await client.restore(volume, "latest", own.id))
            came.append(name)
        except PyswarmError:
            lost.append(name)
    return came, lost
