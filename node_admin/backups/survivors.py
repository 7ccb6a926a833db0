"""Decides which machines of a backed-up cluster may still be running, before a restore starts anything.

Such a survivor has newer data than any backup, and its services may still be writing to it."""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from manager.keys.trust import trust_of
from manager.networks.data_path.addressing import probe_address
from manager.raft.liveness import responding_hosts
from pyswarm.contexts import tls_probe
from pyswarm.errors import Invalid
from pyswarm.host import addresses
from pyswarm.host.nodeconfig import Ports
from pyswarm.objects import Cluster, Node, NodeState, Object
from pyswarm.plumbing import hostport
from pyswarm.status.codes import Code

ALL = "all"
PROBE_ROUNDS = 3
"""A machine counts as lost after this many unanswered probes of each port."""
SSH_PORT = 22


@dataclass(frozen=True, slots=True, kw_only=True)
class Declared:
    """The ids of the nodes that the user has declared lost or alive."""

    lost: frozenset[str] = frozenset()
    alive: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """What has become of the nodes in a backup."""

    survivors: Sequence[Node] = ()
    """The nodes that may still be running, as the backup has them."""
    silent: Sequence[Node] = ()
    """The nodes that count as lost because they do not answer."""
    declared: Declared = field(default_factory=Declared)
    original_runs: bool = False
    """Whether most of the managers still serve the cluster. Its nodes then stay with it, so none is a survivor."""
    returned: frozenset[str] = frozenset()
    """The ids of the nodes that have connected to the restored cluster."""


@dataclass(frozen=True, slots=True)
class Verdicts:
    """A survey by node ids, as the journal records it."""

    flags: tuple[tuple[str, ...], tuple[str, ...]]
    """The values of --lost and of --alive."""
    survivors: tuple[str, ...]
    silent: tuple[str, ...]
    original_runs: bool

    @staticmethod
    def of(survey: Survey, flags: tuple[tuple[str, ...], tuple[str, ...]]) -> Verdicts:
        survivors, silent = (tuple(node.id for node in nodes) for nodes in (survey.survivors, survey.silent))
        return Verdicts(flags, survivors, silent, survey.original_runs)

    def survey(self, objects: Sequence[Object]) -> Survey:
        nodes = [obj for obj in objects if isinstance(obj, Node)]
        return Survey(
            survivors=[node for node in nodes if node.id in self.survivors],
            silent=[node for node in nodes if node.id in self.silent],
            declared=declare(nodes, *self.flags),
            original_runs=self.original_runs,
        )


def with_returned(survey: Survey, objects: Sequence[Object], nodes: Sequence[Node]) -> Survey:
    """Count the silent nodes as survivors that have connected to the restored cluster since, even if they are down
    again. `objects` are those of the backup, and `nodes` the current ones."""
    down_since = {obj.id: obj.status.since for obj in objects if isinstance(obj, Node)}

    def has_returned(node: Node) -> bool:
        status = node.status
        never_seen = status.reason is not None and status.reason.code == Code.NOT_REJOINED
        return status.state == NodeState.READY or not (never_seen or status.since == down_since.get(node.id))

    returned = frozenset(node.id for node in nodes if has_returned(node))
    return replace(
        survey,
        survivors=[*survey.survivors, *(node for node in survey.silent if node.id in returned)],
        silent=[node for node in survey.silent if node.id not in returned],
        returned=returned,
    )


def declare(nodes: Sequence[Node], lost: Sequence[str], alive: Sequence[str]) -> Declared:
    """Resolve the values of --lost and --alive. A named node is an exception to `all`. Raises Invalid."""
    lost_ids, alive_ids = _named(nodes, lost, "--lost"), _named(nodes, alive, "--alive")
    if lost_ids & alive_ids or (ALL in lost and ALL in alive):
        raise Invalid("--lost and --alive name the same node")
    others = {node.id for node in nodes} - lost_ids - alive_ids
    return Declared(
        lost=lost_ids | others if ALL in lost else lost_ids,
        alive=alive_ids | others if ALL in alive else alive_ids,
    )


def _named(nodes: Sequence[Node], refs: Sequence[str], flag: str) -> frozenset[str]:
    ids: set[str] = set()
    for ref in (ref for ref in refs if ref != ALL):
        named = {node.id for node in nodes if ref and ref in (node.id, node.spec.name, node.hostname_or_id)}
        if not named:
            names = ", ".join(sorted(node.hostname_or_id for node in nodes))
            raise Invalid(f"{flag}: the backup has no node {ref!r}: choose from {names}, or `{ALL}`")
        ids |= named
    return frozenset(ids)


async def survey(objects: Sequence[Object], lost: Sequence[str], alive: Sequence[str]) -> Survey:
    """Probe the nodes among a backup's `objects`, except those that the user has declared `lost`."""
    nodes = [obj for obj in objects if isinstance(obj, Node)]
    declared = declare(nodes, lost, alive)
    cluster = next((obj for obj in objects if isinstance(obj, Cluster)), None)
    if cluster is None:  # the restore reports this
        return Survey()
    # A node with this machine's address has been replaced by it.
    candidates = [
        node
        for node in nodes
        if node.id not in declared.lost and node.status.addr and not _has_local_address(node)
    ]
    answering = await _answering(set(filter(None, map(probe_address, candidates))), cluster)
    survivors = [node for node in nodes if node.id in declared.alive]
    survivors += [
        node
        for node in candidates
        if node.id not in declared.alive and (not probe_address(node) or probe_address(node) in answering)
    ]
    serving = await asyncio.gather(*(_serves(node, cluster) for node in survivors))
    if 2 * sum(serving) > sum(node.manager_status is not None for node in nodes):
        return Survey(declared=declared, original_runs=True)
    silent = [node for node in candidates if node not in survivors]
    return Survey(survivors=survivors, silent=silent, declared=declared)


def _has_local_address(node: Node) -> bool:
    return bool(probe_address(node)) and addresses.is_local(probe_address(node))


async def _answering(hosts: Collection[str], cluster: Cluster) -> set[str]:
    """Return the addresses at which a machine answers. Several ports are tried, because a firewall may drop some."""
    answering: set[str] = set()
    for _ in range(PROBE_ROUNDS):
        if silent := set(hosts) - answering:
            ports = (Ports().api, cluster.spec.data_path_port, SSH_PORT)
            answering.update(*await asyncio.gather(*(responding_hosts(silent, port) for port in ports)))
    return answering


async def _serves(node: Node, cluster: Cluster) -> bool:
    """Return whether the node is a running manager, which it proves with a certificate from the cluster's CA."""
    if node.manager_status is None or not node.manager_status.addr:
        return False
    host, port = hostport.split(node.manager_status.addr)
    try:
        await asyncio.to_thread(tls_probe.verify, host, port, trust_of(cluster.root_ca))
    except OSError:
        return False
    return True
