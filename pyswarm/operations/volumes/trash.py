"""Lists, restores and deletes the removed volumes that nodes keep in their trash."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import cast

from pyswarm.api.node_commands import DeleteTrash, ListTrash, RestoreTrash
from pyswarm.errors import Conflict, NoSuchObject, PermissionDenied, PyswarmError
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.operations.volumes.copies import AT_ONCE
from pyswarm.remote import node_client
from pyswarm.rules import validate
from pyswarm.specs import Driver, VolumeSpec
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True, kw_only=True)
class TrashedVolume:
    """An entry in a node's trash."""

    id: str
    node: Node
    name: str
    """The volume's name; "" for an anonymous volume."""
    origin: str
    """Where an anonymous volume was mounted: `shop_db.1:/var/lib/db`."""
    reason: str
    size: int
    trashed: float

    @property
    def source(self) -> str:
        return self.name or self.origin or "(anonymous)"


async def list_trash(client: Client) -> tuple[list[TrashedVolume], list[str]]:
    """Return the entries of all nodes, newest first, and the names of the nodes that could not be asked."""
    semaphore, entries, unreachable = asyncio.Semaphore(AT_ONCE), list[TrashedVolume](), list[str]()

    async def ask(node: Node) -> None:
        try:
            async with semaphore:
                rows = await node_client.ask(client, ListTrash(), node=node.id)
        except PermissionDenied:
            raise
        except PyswarmError:
            unreachable.append(node.description.hostname)
            return
        entries.extend(
            TrashedVolume(
                id=row["id"],
                node=node,
                name=row["name"],
                origin=row["origin"],
                reason=row["reason"],
                size=row["size"],
                trashed=row["trashed"],
            )
            for row in rows
        )

    nodes = await client.nodes()
    ready = [node for node in nodes if node.status.state == NodeState.READY]
    await asyncio.gather(*map(ask, ready))
    down = {node.description.hostname for node in nodes} - {node.description.hostname for node in ready}
    return sorted(entries, key=lambda each: (-each.trashed, each.id)), sorted({*unreachable, *down})


def find(entries: Sequence[TrashedVolume], id: str) -> TrashedVolume:
    """Return the entry with this id. Raises NotFound."""
    for entry in entries:
        if entry.id == id:
            return entry
    raise NoSuchObject("trash entry", id, ": `pyswarm volume trash` lists them")


async def restore(client: Client, entry: TrashedVolume, name: str = "") -> str:
    """Restore a trash entry as a named volume whose home is the entry's node, and return the volume's name. Raises
    Conflict if a volume called `name` exists."""
    taken = {each.spec.name for each in await client.volumes()}
    name = name or (entry.name if entry.name and entry.name not in taken else f"restored-{entry.id}")
    if name in taken:
        raise Conflict(f"volume {name} already exists: remove it first, or choose another --name")
    spec = VolumeSpec(name=name, driver=Driver(name="local"))
    validate.volume(spec)
    await node_client.ask(client, RestoreTrash(id=entry.id, name=name), node=entry.node.id)
    await client.bind(cast("Volume", await client.create(spec)), entry.node.id)
    return name


async def delete(client: Client, entry: TrashedVolume) -> None:
    """Permanently delete an entry from a node's trash."""
    await node_client.ask(client, DeleteTrash(id=entry.id), node=entry.node.id)
