"""Removes volumes for every client: the command line, the web UI and the Engine API. Each leaves a restore point.

The manager refuses to remove a volume that a service uses, and a node refuses one that a container has mounted. This
module adds what needs both: the volumes that only a node knows, and those that a service will mount again."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from itertools import filterfalse

from pyswarm.api.node_commands import ListVolumes, RemoveVolume
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.docker.pruning import Chosen
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.remote import node_client
from pyswarm.rules.volumes.data_loss import mounted_names
from pyswarm.rules.volumes.kept_data import select_kept
lazy from pyswarm.client import Client


async def remove_volume(client: Client, volume: Volume, *, force: bool = False) -> None:
    """Remove a volume. Raises Conflict if a service uses it or, unless `force` is set, if its home is unreachable."""
    if volume.node_id and not force:
        await refuse_away(client, volume)
    await client.remove("volume", volume.id, force=force)


def select_restore_points(volumes: Iterable[Volume], refs: Sequence[str]) -> list[Volume]:
    """Return the restore points that these names of volumes or ids select; all without any. Raises NotFound."""
    points = select_kept(volumes)
    chosen: set[str] = set()
    for ref in refs:
        named = select_kept(points, ref)
        if not (
            found := named or [point for point in points if ref in (point.id, point.id[:8], point.spec.name)]
        ):
            raise NotFound(t"the nodes have no restore point of {ref}: `pyswarm volume backups` lists them")
        chosen.update(point.id for point in found)
    return [point for point in points if point.id in chosen or not refs]


async def refuse_away(client: Client, volume: Volume) -> None:
    """Raise Conflict if the volume's home node is unreachable."""
    home = next((node for node in await client.nodes() if node.id == volume.node_id), None)
    if home is not None and home.status.state != NodeState.READY:
        raise Conflict(
            f"volume {volume.spec.name} is on node {home.description.hostname}, which does not answer: wait for it, or "
            "remove the volume with --force, which leaves its data on that node until it returns"
        )


async def remove_copies(client: Client, name: str) -> None:
    """Remove a volume that has no record from every reachable node."""
    for node in await node_client.ready(client):
        with suppress(NotFound):
            await node_client.ask(client, RemoveVolume(name=name, force=True), node=node.id)


async def remove_anonymous(client: Client, names: Iterable[str], node: str) -> None:
    """Remove the anonymous volumes of removed containers, as `-v` requests. Volumes that are still in use are kept."""
    in_use = mounted_names(await client.services())
    for name in sorted(names):
        if not in_use(name):
            with suppress(PyswarmError):
                await node_client.ask(client, RemoveVolume(name=name), node=node)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodePrune:
    """The part of a volume prune that concerns one node."""

    node: Node
    delete: frozenset[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class PrunePlan:
    """The volumes that a prune is going to delete. `carry_out` deletes only these, even if other volumes have become
    unused since."""

    records: Sequence[Volume]
    nodes: Sequence[NodePrune]

    def lines(self) -> list[str]:
        """Return a line for each volume: `shop_data (on w1, w2)`."""
        hosts: dict[str, list[str]] = {each.spec.name: [] for each in self.records}
        for each in self.nodes:
            for name in each.delete:
                hosts.setdefault(name, []).append(each.node.description.hostname)
        return [f"{name} (on {', '.join(on)})" if on else name for name, on in sorted(hosts.items())]


async def plan_prune(client: Client, chosen: Chosen, *, named: bool, on: str = "") -> PrunePlan:
    """Plan a volume prune: find the unused anonymous volumes that pass the filters in `chosen`.

    With `named`, named volumes are included too. `on` is the id of a node to limit the prune to. A volume whose home
    node is unreachable is kept.
    """
    all_nodes = await client.nodes()
    nodes = [node for node in all_nodes if node.status.state == NodeState.READY and on in ("", node.id)]
    skipped_nodes = {node.id for node in all_nodes} - {node.id for node in nodes}
    rows = [await node_client.ask(client, ListVolumes(), node=node.id) for node in nodes]
    records = [
        each
        for each in await client.volumes([("dangling", "true")])
        if each.node_id not in skipped_nodes
        and (named or ANONYMOUS in each.spec.labels)
        and chosen.takes(each.spec.labels, 0)
    ]
    to_delete = {each.spec.name for each in records}
    known = {each.spec.name for each in await client.volumes()}
    in_use = mounted_names(await client.services())
    plans: list[NodePrune] = []
    for node, listed in zip(nodes, rows, strict=True):
        unknown = {
            row["Name"]
            for row in listed
            if row["Name"] not in known
            and not (row.get("Tasks") or in_use(row["Name"]))
            and (named or row.get("Anonymous") or ANONYMOUS in row["Labels"])
            and chosen.takes(row["Labels"], 0)
        }
        names = frozenset(row["Name"] for row in listed)
        plans.append(NodePrune(node=node, delete=names & (to_delete | unknown)))
    return PrunePlan(records=records, nodes=plans)


async def carry_out(
    client: Client, plan: PrunePlan, trying: Callable[[], AbstractContextManager[object]]
) -> list[str]:
    """Remove the volumes in a prune plan, except those that have come into use since, and return their names.

    Each request to remove a volume from the cluster's state runs inside `with trying():`, so that the caller can handle
    a failure and let the prune continue."""
    deleted: list[str] = []
    for volume in plan.records:
        with trying():
            await client.remove("volume", volume.id)
            deleted.append(volume.spec.name)
    recorded = {each.spec.name for each in (*plan.records, *await client.volumes())}
    in_use = mounted_names(await client.services())
    for each in plan.nodes:
        for name in filterfalse(in_use, sorted(each.delete - recorded)):
            with suppress(Conflict, NotFound):  # in use, or gone
                await node_client.ask(client, RemoveVolume(name=name), node=each.node.id)
                deleted.append(name)
    return list(dict.fromkeys(deleted))
