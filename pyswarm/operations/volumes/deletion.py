"""Deletes volumes for every client: the command line, the web UI and the Engine API.

The manager refuses to remove a volume that a service uses, and a node refuses to delete one that a container has
mounted. This module adds the safeguards that need information from both the manager and the nodes: which node holds a
volume's only copy, which volumes a service will mount again, and which data a command is about to delete. The rules for
these safeguards are in `pyswarm.rules.volumes.data_loss`.

Removals that no user asked for do not use this module. They move the data to the node's trash
(`node_agent.volumes.uses.VolumeUses.discard`)."""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass

from pyswarm.api.node_commands import ListVolumes, Pruned, PruneVolumes, RemoveVolume
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.docker.pruning import Chosen
from pyswarm.errors import Conflict, NotFound, PermissionDenied, PyswarmError
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.operations.volumes.copies import Copy, copy_from_row
from pyswarm.remote import node_client
from pyswarm.rules.volumes.data_loss import mounted_names
lazy from pyswarm.client import Client


async def remove_volume(client: Client, volume: Volume, *, force: bool = False) -> Sequence[Copy]:
    """Delete a volume from the cluster's state and its data from every reachable node, and return the deleted copies.

    The leader sees to the data that this call does not reach: see `manager.data.restore_points.remover`.

    Raises Conflict if a service uses the volume. Unless `force` is set, it also raises Conflict if the volume's home
    node is unreachable.
    """
    if volume.node_id and not force:
        await refuse_away(client, volume)
    await client.remove("volume", volume.id, force=force)
    return await remove_copies(client, volume.spec.name)


async def refuse_away(client: Client, volume: Volume) -> None:
    """Raise Conflict if the volume's home node is unreachable."""
    home = next((node for node in await client.nodes() if node.id == volume.node_id), None)
    if home is not None and home.status.state != NodeState.READY:
        raise Conflict(
            f"volume {volume.spec.name} is on node {home.description.hostname}, which does not answer: wait for it, or "
            "remove the volume with --force, which leaves its data on that node until it returns"
        )


async def remove_copies(client: Client, name: str) -> Sequence[Copy]:
    """Delete the data of the volume `name` from every reachable node, and return the deleted copies."""
    removed: list[Copy] = []
    for node in await node_client.ready(client):
        try:
            row = await node_client.ask(client, RemoveVolume(name=name, force=True), node=node.id)
        except NotFound:
            continue
        removed.append(copy_from_row(node, {**(row or {}), "Name": name}))
    return removed


async def remove_anonymous(client: Client, names: Iterable[str], node: str) -> None:
    """Delete the anonymous volumes of removed containers, as `-v` requests. Volumes that are still in use are kept."""
    in_use = mounted_names(await client.services())
    for name in sorted(names):
        if not in_use(name):
            with suppress(PyswarmError):
                await node_client.ask(client, RemoveVolume(name=name), node=node)


async def mounted(client: Client) -> set[str]:
    """Return the names of the volumes that are mounted in the spec of any service or container, even one that has never
    run."""
    mounts = (each for service in await client.services() for each in service.spec.task.container.mounts)
    return {each.source for each in mounts if each.type == "volume" and each.source}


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
) -> Pruned:
    """Delete the volumes in a prune plan, except those that have come into use since the plan was made.

    Each request to remove a volume from the cluster's state runs inside `with trying():`, so that the caller can handle
    a failure and let the prune continue."""
    deleted: list[str] = []
    for volume in plan.records:
        with trying():
            await client.remove("volume", volume.id)
            deleted.append(volume.spec.name)
    needed: Collection[str] = {each.spec.name for each in await client.volumes()} | await mounted(client)
    reclaimed = 0
    for each in plan.nodes:
        if only := sorted(each.delete.difference(needed)):
            request = PruneVolumes(all=True, only=tuple(only))
            try:
                done = await node_client.ask(client, request, node=each.node.id)
            except PermissionDenied:
                done = await _remove_one_by_one(client, only, each.node)
            deleted += done["deleted"]
            reclaimed += done["reclaimed"]
    return {"deleted": list(dict.fromkeys(deleted)), "reclaimed": reclaimed}


async def _remove_one_by_one(client: Client, names: Sequence[str], node: Node) -> Pruned:
    """Delete the data of pruned volumes for an operator of one stack, who may remove its volumes but not prune a
    node."""
    removed: list[Copy] = []
    for name in names:
        with suppress(Conflict, NotFound):  # in use, or gone
            row = await node_client.ask(client, RemoveVolume(name=name), node=node.id)
            removed.append(copy_from_row(node, {**(row or {}), "Name": name}))
    return {
        "deleted": [copy.volume for copy in removed],
        "reclaimed": sum(copy.size or 0 for copy in removed),
    }


async def prune(
    client: Client,
    chosen: Chosen,
    *,
    named: bool,
    trying: Callable[[], AbstractContextManager[object]],
    on: str = "",
) -> Pruned:
    """Plan a prune and carry it out, for callers that do not ask for confirmation."""
    return await carry_out(client, await plan_prune(client, chosen, named=named, on=on), trying)
