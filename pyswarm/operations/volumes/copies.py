"""Queries the nodes' agents for their copies of named volumes."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from pyswarm.api.node_commands import VolumeCopies
from pyswarm.docker.labels import KEPT_OF, KEPT_SOURCE
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.next_steps import advised
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.objects.volume_operations import Load, Restore
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes
from pyswarm.remote.resuming import outlast_outages
from pyswarm.rules.backups.reference import BackupReference, restore_command
from pyswarm.rules.volumes.earlier_states import left_id
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import move_outcome
from pyswarm.status.codes import Code
from pyswarm.status.reasons import move_failure
lazy from pyswarm.client import Client

AT_ONCE = 32
"""Number of nodes queried concurrently."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """One node's copy of a volume."""

    volume: str
    node: Node
    size: int | None = None
    """Bytes on disk, or None if not yet known."""
    writer: str = ""
    """The last task that had this copy mounted for writing, such as `shop_db.1`."""
    written_at: float = 0.0
    copied_at: float = 0.0
    """If this copy is a replica of another node's data, the time at which that data was copied; otherwise 0."""
    open: bool = False
    """Whether the task in `writer` still has the volume mounted."""

    def use(self, volume: Volume) -> str:
        """Return a short label that describes this node's copy of the volume, such as "former copy" or "not in use".

        Returns "" for the live copy, which tasks mount.
        """
        if self.node.status.state != NodeState.READY:
            return "does not answer"
        if volume.node_id in ("", self.node.id):
            return ""
        if not self.copied_at:
            return "not in use"
        kept = volume.spec.copies > 1 and any(each.node_id == self.node.id for each in volume.copies)
        return "copy" if kept else "former copy"


async def copies_of(client: Client, names: Collection[str] = (), *, must_answer: str = "") -> Sequence[Copy]:
    """Return the copies of these volumes (or of all named volumes) on reachable nodes, sorted by volume and node.

    Raises the error of the node with the id `must_answer`, instead of leaving that node out."""
    semaphore = asyncio.Semaphore(AT_ONCE)

    async def of(node: Node) -> Sequence[Copy]:
        async with semaphore:
            try:
                rows = await node_client.ask(client, VolumeCopies(names=tuple(sorted(names))), node=node.id)
            except PyswarmError:  # the node has just gone down
                if node.id == must_answer:
                    raise
                return ()
        return [copy_from_row(node, row) for row in rows]

    nodes = (n for n in await client.nodes() if n.status.state == NodeState.READY or n.id == must_answer)
    found = await asyncio.gather(*map(of, nodes))
    return sorted(
        (c for node_copies in found for c in node_copies),
        key=lambda c: (c.volume, c.node.description.hostname),
    )


async def all_copies(client: Client, volumes: Sequence[Volume]) -> Sequence[Copy]:
    """Ask the reachable nodes for their copies of these volumes, and return them.

    If the node with a volume's live data is unreachable, the result has a placeholder entry for that node too.
    """
    if not volumes:
        return ()
    copies = await copies_of(client, [each.spec.name for each in volumes])
    unreachable = {node.id: node for node in await client.nodes() if node.status.state != NodeState.READY}
    lost = [
        Copy(volume=v.spec.name, node=unreachable[v.node_id]) for v in volumes if v.node_id in unreachable
    ]
    return [*lost, *copies]


def copy_from_row(node: Node, row: Mapping[str, Any]) -> Copy:
    return Copy(
        volume=str(row.get("Name", "")),
        node=node,
        size=row.get("Size"),
        writer=str(row.get("Writer") or ""),
        written_at=parse_rfc3339(row["WrittenAt"]) if row.get("WrittenAt") else 0.0,
        open=bool(row.get("Open")),
        copied_at=parse_rfc3339(row["CopiedAt"]) if row.get("CopiedAt") else 0.0,
    )


async def arrived(client: Client, volume: Volume, say: Callable[[str], object] = str) -> None:
    """Wait until the volume's current move or restore has finished, and call `say` with each phase or outage.

    Raises Conflict if the operation fails, or if another change to the volume interrupts it.
    """
    requested, current, phase = volume.move, volume, ""
    if requested is None:
        return

    def report(step: str) -> None:
        nonlocal phase
        if step != phase:
            say(phase := step)

    advice = f"the managers continue without this command, see `pyswarm why {volume.spec.name}`"
    read = partial(outlast_outages, client, lambda: client.get(Volume, volume.id), report, advice=advice)
    report(requested.step)
    async for current in changes(client, read, ("type", "volume")):
        if current.move is None or current.move.since != requested.since:
            break
        report(current.move.step)
    is_elsewhere = current.node_id != requested.to or current.started_from
    has_old_data = volume.gets_new_data and current.generation == volume.generation
    if current.trouble or current.move is not None or is_elsewhere or has_old_data:
        why = f"another change to the volume interrupted it; see `pyswarm why {current.spec.name}`"
        if failure := move_failure(current):
            is_own = failure.argument("volume") == current.spec.name
            why = failure.argument("detail") if is_own else failure.text
            if failure.find(Code.MOVE_NODE_UNREACHABLE):
                why += ": run the command again when `pyswarm node ls` shows it as Ready"
        raise Conflict(f"volume {current.spec.name} was not {move_outcome(requested)}: {why}")


@dataclass(frozen=True, slots=True)
class ReplacedData:
    """Where a volume's previous content is: in the volume `kept_in`, or else on the node named `left_on`."""

    volume: Volume
    kept_in: str = ""
    left_on: str = ""
    point_id: str | None = None
    """None for the files of a node's directory, which are in an ordinary volume."""

    def __str__(self) -> str:
        name = self.volume.spec.labels.get(KEPT_SOURCE) or display_name(self.volume)
        place = f"restore point {self.point_id[:8]}" if self.point_id else f"volume {self.kept_in}"
        return f"the previous content of {name} is in {place}{self.left_on and f' on {self.left_on}'}"

    @property
    def undo_command(self) -> str:
        return restore_command(display_name(self.volume), BackupReference(snapshot=(self.point_id or "")[:8]))

    def with_undo(self) -> str:
        return advised(t"{self}. To return to it, run `{self.undo_command}`") if self.point_id else str(self)


async def replaced_data(client: Client, volume: Volume, before: Sequence[Volume]) -> list[ReplacedData]:
    """Find where the data is that a finished move, copy or restore has replaced. `volume` and the list of all volumes
    are from its beginning."""
    if (move := volume.move) is None:
        return []
    group = {old.spec.name: old for old in (volume, *before) if old.move and old.move.group == move.group}
    hosts = {node.id: node.hostname_or_id for node in await client.nodes()}
    left = [
        ReplacedData(old, left_on=hosts[old.node_id], point_id=left_id(old, old.node_id))
        for old in group.values()
        if isinstance(old.operation, Restore | Load)
        and old.move
        and old.node_id != old.move.to
        and old.node_id in hosts
    ]
    return left + [
        ReplacedData(old, kept_in=kept.spec.name, point_id=kept.id)
        for kept in await client.volumes([("label", KEPT_OF)])
        if (old := group.get(kept.spec.labels[KEPT_OF]))
        and kept.node_id == (old.move or move).to
        and kept.meta.created_at >= move.since
    ]
