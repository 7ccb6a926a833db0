"""Saves and restores the volumes of a cluster backup.

A volume that has its own restic repository is backed up there. The data of other volumes goes into the backup
file.
"""

from collections.abc import Iterator, Sequence
from contextlib import aclosing

from node_admin.backups import directories
from node_admin.backups.images import chunks
from pyswarm.api.node_commands import Frozen, LoadVolume, SaveVolume
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.operations.backups.events import Notice, OnEvent
from pyswarm.operations.backups.on_request import back_up_volume
from pyswarm.plumbing.clock import RandomIds
from pyswarm.remote import node_client
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name
lazy from manager.core.state import State, View
lazy from manager.data.volumes import groups as volume_groups
lazy from manager.store.backup_images import Writer
lazy from pyswarm.client import Client


async def groups(client: Client) -> Sequence[Sequence[Volume]]:
    """Split the volumes into consistency groups. Volumes that share a service form one group and are backed up
    together.

    Only volumes whose data is stored on one particular node are included, and no restore points.
    """
    view = await cluster_view(client)
    return list(
        volume_groups.groups(
            view, lambda volume: bool(volume.node_id) and not (is_kept(volume) or volume.is_unused)
        )
    )


async def cluster_view(client: Client) -> View:
    """Return the objects that decide the volumes' groups, so that the leader's own rules can be applied to them."""
    state = State(RandomIds())
    state.load(
        [*await client.volumes(), *await client.services(), *await client.tasks(), *await client.nodes()], 0
    )
    return state.view


async def save(client: Client, writer: Writer, on_event: OnEvent) -> tuple[Sequence[str], Sequence[str]]:
    """Add the data of every volume that has a home node (the node that stores it) to the backup, and return the
    volumes' names and their `Frozen.unsaved`.

    Volumes that are mounted by the same service are saved from one snapshot. Raises Conflict if a volume's node is
    unreachable.
    """
    homes = {node.id: node for node in await client.nodes()}
    saved, unsaved = list[str](), list[str]()
    for group in await groups(client):
        name, home = group[0].spec.name, homes.get(group[0].node_id)
        if home is None or home.status.state != NodeState.READY:
            host = home.description.hostname if home is not None else group[0].node_id
            raise Conflict(f"volume {name} cannot be saved: node {host}, which has its data, is unreachable")
        group = await directories.select_savable(client, group, on_event)
        with_repository = [volume for volume in group if volume.spec.own_destination]
        pending = [volume for volume in group if not volume.spec.own_destination]
        if with_repository and pending:
            text = (
                f"the volumes {_names(with_repository)} and {_names(pending)} are used together but are saved at "
                "different moments: set `x-pyswarm.backup.to` on all of them or on none"
            )
            on_event(Notice(text, "note"))
        if with_repository:
            await back_up_volume(client, with_repository[0], on_event)
        if pending:
            unsaved += await _write_archives(client, writer, pending)
        saved += (volume.spec.name for volume in group)
    return saved, unsaved


async def _write_archives(client: Client, writer: Writer, volumes: Sequence[Volume]) -> Sequence[str]:
    """Write a tar archive of each volume into the backup. The volumes' node makes all of them from one snapshot."""
    hooks = {
        volume.spec.name: {"before": volume.spec.before, "after": volume.spec.after} for volume in volumes
    }
    current = volumes[0].spec.name
    request = SaveVolume(name=current, still=hooks.pop(current), others=hooks)
    writer.begin_volume(current)
    result = Frozen()
    pieces = node_client.named_pieces(client, request, node=volumes[0].node_id, on_result=result.update)
    async with aclosing(pieces) as archives:
        async for name, piece in archives:
            if name not in ("", current):
                writer.end()
                writer.begin_volume(name)
                current = name
            writer.write(piece)
    writer.end()
    return result.get("unsaved", ())


def _names(volumes: Sequence[Volume]) -> str:
    return ", ".join(map(display_name, volumes))


async def load(client: Client, name: str, archive: Iterator[bytes]) -> None:
    """Load a volume's data from a backup onto the manager's node, and assign the volume to that node."""
    volume = await client.get(Volume, name)
    if volume.node_path:
        await directories.prepare_load(client, volume)
    await node_client.ask(
        client, LoadVolume(name=name, labels=dict(volume.spec.labels)), data=chunks(archive)
    )
    local_node_id = (await client.get(Node, "self")).id
    await client.bind(await client.get(Volume, volume.id), local_node_id, loaded=True)
