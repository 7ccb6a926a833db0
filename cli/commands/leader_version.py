"""Refuses flags that the cluster's leader is too old to follow."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyswarm.client import Client


async def require_new_leader(client: Client, flag: str) -> None:
    """Raise Conflict for a leader before 0.4.0, which would accept the request and ignore `flag`."""
    from pyswarm.data_path import is_legacy
    from pyswarm.errors import Conflict

    for node in await client.nodes():
        if node.manager_status is not None and node.manager_status.leader and is_legacy(node):
            raise Conflict(
                f"manager {node.description.hostname} is too old for {flag}: run `pyswarm upgrade` first"
            )
