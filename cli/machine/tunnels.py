"""Checks the paths between all pairs of nodes.

Agents probe their tunnels all the time, and the plain paths that carry traffic. Here, all plain paths are probed:
whether packets pass, the MTU, and the round-trip time."""

import asyncio
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from cli import local_agent
from cli.output.results import Unhealthy
from pyswarm.api.local_agent import DescribePaths, PathsDescription
from pyswarm.api.node_commands import End, Passed, Probe
from pyswarm.errors import PyswarmError
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Cluster, Finding, Node, NodeState
from pyswarm.remote.node_client import ask
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.networks.data_path import encrypts
from pyswarm.rules.networks.encryption import PLAIN_TEXT_CHOICE
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.specs import EncryptionMode
lazy from pyswarm.client import Client

SECONDS = 4.0
"""How long the nodes probe each other."""
CONNECT_SECONDS = 30.0
"""How long a new node's tunnels get to connect before they are reported."""
HIGH_LATENCY = 0.1
"""The round-trip time in seconds above which a path is reported."""
_VXLAN_OVERHEAD = 50

ProbeResults = Mapping[tuple[str, str], Passed]
"""(probing node, probed node) -> the result of `node.probe`."""


async def check_paths(
    client: Client, nodes: Sequence[Node], new: Collection[str] = ()
) -> tuple[PathMap, list[Finding]]:
    """Return the paths between the nodes and their problems, after the nodes with the ids in `new` have connected."""
    cluster = (await client.info()).cluster or Cluster(id="")
    deadline = time.monotonic() + CONNECT_SECONDS
    results = await probe_paths(client, nodes, cluster.encryption.policy.send)
    paths = await fetch_paths(client, nodes)
    while not all(map(paths.connects, new)) and time.monotonic() < deadline:
        await asyncio.sleep(0.5)
        paths = await fetch_paths(client, nodes)
    translated = {node.description.hostname for node in nodes if node.addresses.translated}
    ids = {name: node_id for node_id, name in paths.names.items()}
    blocked = {
        frozenset(ids[name] for name in pair) for pair, result in results.items() if result["delay"] < 0
    }
    # A plain path that this test has found too gets only the test's finding.
    others = {pair: path for pair, path in paths.reported.items() if not (path.plain and pair in blocked)}
    findings = [
        finding for outage in replace(paths, reported=others).outages().values() for finding in outage
    ]
    findings += path_findings(results, cluster.spec.data_path_port, translated)
    return paths.with_blocked(blocked), findings


async def own_paths(config: NodeConfig) -> PathsDescription:
    """Describe the paths of this machine, which has just joined. There are no lines if its agent cannot tell."""
    deadline = time.monotonic() + CONNECT_SECONDS
    with suppress(PyswarmError):
        async with local_agent.connect(config) as agent:
            while True:
                paths = await ask(agent, DescribePaths())
                if paths["connected"] or time.monotonic() > deadline:
                    return paths
                await asyncio.sleep(0.1)
    return {"connected": False, "cut_off": False, "lines": ()}


def cut_off_error(nodes: str) -> Unhealthy:
    """Return the error for new nodes without working tunnels. They stay, because a manager may already be a voter."""
    return Unhealthy(
        f"{nodes} joined, but cannot reach the containers of other nodes: the encrypted paths are down. They connect "
        f"by themselves once the cause above is fixed. {PLAIN_TEXT_CHOICE}"
    )


def plain_peers(nodes: Mapping[int, Node], number: int, mode: EncryptionMode) -> tuple[End, ...]:
    """Return the nodes to which the node with this number sends plain VXLAN."""
    return tuple(
        End(number=peer_number, address=peer.data_path_addr)
        for peer_number, peer in nodes.items()
        if peer_number != number and not encrypts(mode, nodes[number], peer)
    )


async def probe_paths(client: Client, nodes: Sequence[Node], mode: EncryptionMode) -> ProbeResults:
    """Test the connection between every pair of nodes that uses plain VXLAN.

    Nodes are left out if they are not ready, or do not answer.
    """
    ready = {number: node for number, node in enumerate(nodes, 1) if node.status.state == NodeState.READY}
    ready = {number: node for number, node in ready.items() if node.data_path_addr}
    if len(ready) < 2:
        return {}

    async def probe_from(number: int) -> Mapping[str, Passed]:
        if not (peers := plain_peers(ready, number, mode)):
            return {}
        try:
            return await ask(
                client, Probe(number=number, seconds=SECONDS, peers=peers), node=ready[number].id
            )
        except PyswarmError:
            return {}

    found = dict(zip(ready, await asyncio.gather(*map(probe_from, ready)), strict=True))
    names = {str(number): node.description.hostname for number, node in ready.items() if found[number]}
    return {
        (names[str(number)], names[other]): result
        for number, results in found.items()
        for other, result in results.items()
        if other in names
    }


def path_findings(results: ProbeResults, port: int, translated: Collection[str] = ()) -> Iterator[Finding]:
    """Yield the problems that the VXLAN tests between pairs of nodes have found. Does no I/O.

    A node that no other node can reach is reported once, instead of once per pair. `translated` names the nodes
    behind NAT.
    """
    names = sorted({name for pair in results for name in pair})
    closed = {frozenset(pair) for pair, result in results.items() if result["delay"] < 0}
    for name in sorted(translated):
        if lost := {pair for pair in closed if name in pair}:
            closed -= lost
            yield _nat_finding(name)
    isolated = [name for name in names if all(frozenset((name, o)) in closed for o in names if o != name)]
    if len(names) > 2 and len(isolated) < len(names):
        for name in isolated:
            closed = {pair for pair in closed if name not in pair}
            yield _blocked_finding(f"between {name} and the other nodes", port)
    for one, other in sorted(map(sorted, closed)):
        yield _blocked_finding(f"between {one} and {other}", port)
    for (one, other), result in sorted(results.items()):
        if one < other and result["delay"] >= 0:
            # A node with a smaller MTU sends no packets that are too large, so only the other one notices.
            yield from _mtu_findings(one, other, (result, results.get((other, one), result)))
            if result["delay"] > HIGH_LATENCY:
                yield _latency_finding(one, other, result["delay"])


def _nat_finding(name: str) -> Finding:
    return Finding(
        check="overlay",
        text=f"{name} is behind NAT, which plain VXLAN cannot cross: other nodes cannot reach its containers",
        remedy="use WireGuard, which can: pyswarm swarm update --data-path-encryption always",
    )


def _blocked_finding(where: str, port: int) -> Finding:
    return Finding(
        check="overlay",
        text=f"VXLAN packets are blocked {where}: their containers cannot reach each other",
        remedy=f"open UDP port {port} in all firewalls between them, in both directions",
    )


def _mtu_findings(one: str, other: str, directions: Sequence[Passed]) -> Iterator[Finding]:
    lossy = [result for result in directions if result["delay"] >= 0 and not result["large"]]
    if not lossy:
        return
    mtu = min(result["mtu"] for result in lossy)
    link, network = (mtu, mtu - _VXLAN_OVERHEAD) if mtu else ("PATH_MTU", f"PATH_MTU-{_VXLAN_OVERHEAD}")
    yield Finding(
        check="overlay",
        text=f"between {one} and {other} small packets pass, and large ones are lost: connections can hang",
        remedy=(f"an MTU of {mtu} works. " if mtu else "")
        + f"Run `ip link set DEV mtu {link}` on both nodes, or create networks with "
        f"--opt com.docker.network.driver.mtu={network}",
    )


def _latency_finding(one: str, other: str, delay: float) -> Finding:
    return Finding(
        check="overlay",
        text=f"the round-trip time between {one} and {other} is {delay * 1000:.0f} ms",
        remedy="keep managers close together, and use placement constraints to keep chatty services on one side",
    )
