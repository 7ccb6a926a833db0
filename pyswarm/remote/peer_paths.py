"""Fetches the paths between nodes from the managers."""

from collections.abc import Sequence

from pyswarm.objects import Node
from pyswarm.rules.networks.peer_paths import PathMap
lazy from pyswarm.client import Client


async def fetch_paths(client: Client, nodes: Sequence[Node]) -> PathMap:
    """Return the paths between the cluster's nodes."""
    return PathMap.of_nodes(nodes, (await client.paths()).reports if len(nodes) > 1 else ())
