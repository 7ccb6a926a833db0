"""Refuses flags that the cluster's leader is too old to follow."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyswarm.client import Client


async def require_new_leader(client: Client, flag: str) -> None:
    """Raise Conflict for a leader without the peer table, which would accept the request and ignore `flag`."""
    from pyswarm.compatibility import Feature, supports
    from pyswarm.errors import Conflict

    for node in await client.nodes():
        is_leader = node.manager_status is not None and node.manager_status.leader
        if is_leader and not supports(node, Feature.PEER_TABLE):
            raise Conflict(
                f"manager {node.description.hostname} is too old for {flag}: run `pyswarm upgrade` first"
            )
