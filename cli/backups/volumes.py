"""Volumes in a cluster backup. A volume with its own backup repository is backed up there; other volumes go into the
file."""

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
    """Back up a volume to its repository and wait for the result. Raises Conflict with the reason if it fails."""
    found = await client.back_up(volume)
    asked = found.backups.asked
    while found.backups.tried < asked:
        await client.news(("type", "volume"))
        found = await client.get(Volume, found.id)
    if found.backups.trouble:
        raise Conflict(f"volume {found.spec.name} was not backed up: {found.backups.trouble}")
    return found


async def save(client: Client, writer: Writer) -> Sequence[str]:
    """Save a point-in-time copy of every volume that has a home node, and return their names. Raises Conflict if a home
    node is unreachable."""
    homes = {node.id: node for node in await client.nodes()}
    saved: list[str] = []
    for volume in await client.volumes():
        if not volume.node_id:
            continue
        name, home = volume.spec.name, homes.get(volume.node_id)
        if home is None or home.status.state != NodeState.READY:
            host = home.description.hostname if home is not None else volume.node_id
            raise Conflict(f"volume {name} cannot be saved: node {host}, which has its data, is unreachable")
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
    """Load a volume's data on the manager's node, and make that node its home."""
    volume = await client.get(Volume, name)
    await node_client.ask(
        client, LoadVolume(name=name, labels=dict(volume.spec.labels)), data=pieces(archive)
    )
    own = (await client.get(Node, "self")).id
    await client.bind(await client.get(Volume, volume.id), own)


async def fetch(client: Client, loaded: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    """Restore the volumes that have their own backup repository. Returns the names of the restored volumes, and of
    those whose data exists only on lost nodes."""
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
